# Pods of red with the label egress=gateway leave through two gateway pods instead of the router.
#
#   kubectl -n red label pods -l app=web egress=gateway
apiVersion: v1
kind: Namespace
metadata:
  name: gateways
---
apiVersion: kubeovn.io/v1
kind: VpcEgressGateway
metadata:
  name: egress
  namespace: gateways
spec:
  vpc: red
  replicas: 2
  internalSubnet: red-net
  externalSubnet: tenants-external
  externalIPs: ["192.0.2.120,2001:db8:100::120", "192.0.2.121,2001:db8:100::121"]
  selectors:
  - podSelector:
      matchLabels: {egress: gateway}
