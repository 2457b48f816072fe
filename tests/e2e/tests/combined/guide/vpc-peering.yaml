# Kube-OVN's user guide: vpc/vpc-peering.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-east}
spec:
  vpcPeerings: [{remoteVpc: guide-west, localConnectIP: 10.155.255.1/30}]
  staticRoutes: [{cidr: 10.155.3.0/24, nextHopIP: 10.155.255.2, policy: policyDst}]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-east-net}
spec:
  vpc: guide-east
  cidrBlock: 10.155.2.0/24
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-west}
spec:
  vpcPeerings: [{remoteVpc: guide-east, localConnectIP: 10.155.255.2/30}]
  staticRoutes: [{cidr: 10.155.2.0/24, nextHopIP: 10.155.255.1, policy: policyDst}]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-west-net}
spec:
  vpc: guide-west
  cidrBlock: 10.155.3.0/24
