# An egress gateway whose replicas fail over without the controller, and log their connections.
#
#   kubectl apply -f examples/tenants/ -f examples/gateway-bfd.yaml
#   kubectl -n red label --overwrite pods -l app=web egress=watched
#   kubectl -n gateways logs deployment/watched -c observability
apiVersion: kubeovn.io/v1
kind: VpcEgressGateway
metadata:
  name: watched
  namespace: gateways
spec:
  vpc: red
  replicas: 2
  internalSubnet: red-net
  externalSubnet: tenants-external
  selectors:
  - podSelector:
      matchLabels: {egress: watched}
  bfd: {enabled: true, minRX: 100, minTX: 100, multiplier: 3}
  observability:
    interfaceMetrics: {enabled: true}
    conntrack:
      metrics: {enabled: true}
      log: {enabled: true}
