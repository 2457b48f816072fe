# Kube-OVN's user guide: advance/external-gateway, plus the gatewayNode that it omits.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-next-hop}
spec:
  cidrBlock: 10.153.1.0/24
  gatewayType: centralized
  gatewayNode: n1
  natOutgoing: false
  externalEgressGateway: 100.64.255.254
  policyRoutingTableID: 1531
  policyRoutingPriority: 1531
