# Kube-OVN's user guide: advance/node-network.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-storage}
spec:
  protocol: IPv4
  cidrBlock: 10.153.2.0/24
  gateway: 10.153.2.1
  nodeNetwork: guide-storage
