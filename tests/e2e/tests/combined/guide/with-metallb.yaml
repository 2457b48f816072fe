# Kube-OVN's user guide: advance/with-metallb.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-metallb}
spec:
  protocol: IPv4
  provider: ovn
  cidrBlock: 10.151.3.0/24
  gateway: 10.151.3.1
  excludeIps: [10.151.3.200, 10.151.3.201]
  natOutgoing: false
  enableExternalLBAddress: true
