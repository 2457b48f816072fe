# Joins this cluster to the others as the zone east. Apply it in each cluster, with another name and other CIDRs.
#
#   kubectl apply -f examples/interconnection.yaml
#   weir status   # lists the other zones
#
# One cluster needs the chart value interconnection.server.enabled, and all need the same Secret ovn-ic-tls.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovn-ic-config
  namespace: kube-system
data:
  enable-ic: "true"
  az-name: east
  # Adapt: the nodes that may run ovn-ic-server.
  ic-db-host: 192.0.2.11
  ic-tls: "true"
  # Adapt: this cluster's nodes that have tunnels to the others, in order of preference.
  gw-nodes: n2,n3
  auto-route: "true"
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: east
spec:
  cidrBlock: 10.231.0.0/24,fd00:10:231::/64
  natOutgoing: true
