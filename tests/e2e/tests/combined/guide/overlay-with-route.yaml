# Kube-OVN's user guide: advance/overlay-with-route.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-routed}
spec:
  protocol: IPv4
  cidrBlock: 10.153.3.0/24
  gateway: 10.153.3.1
  excludeIps: [10.153.3.1]
  default: false
  gatewayType: distributed
  natOutgoing: false
