# Kube-OVN's user guide: guide/dual-stack.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-dual}
spec:
  cidrBlock: 10.152.6.0/24,fd00:152:6::/64
  excludeIps: [10.152.6.1, "fd00:152:6::1"]
  gateway: 10.152.6.1,fd00:152:6::1
