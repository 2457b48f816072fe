# Kube-OVN's user guide: kubevirt/dual-stack.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-vms}
spec:
  cidrBlock: "10.154.1.0/24,fd00:154:1::/64"
  enableDHCP: true
  enableIPv6RA: true
