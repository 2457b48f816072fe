# Two peered VPCs, of which one has NAT on its router, and a third with the same CIDR.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: left}
spec:
  extraExternalSubnets: [external]
  vpcPeerings: [{remoteVpc: right, localConnectIP: "10.206.99.1/30,fd00:206:99::1/126"}]
  staticRoutes:
  - {cidr: 0.0.0.0/0, nextHopIP: 198.51.100.1}
  - {cidr: "::/0", nextHopIP: "2001:db8:200::1"}
  - {cidr: 10.206.11.0/24, nextHopIP: 10.206.99.2}
  - {cidr: "fd00:206:11::/64", nextHopIP: "fd00:206:99::2"}
  policyRoutes: [{priority: 10, action: drop, match: tcp.dst == 8001}]
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: right}
spec:
  vpcPeerings: [{remoteVpc: left, localConnectIP: "10.206.99.2/30,fd00:206:99::2/126"}]
  staticRoutes: [{cidr: 0.0.0.0/0, nextHopIP: 10.206.99.1}, {cidr: "::/0", nextHopIP: "fd00:206:99::1"}]
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: apart}
spec:
  {}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: left-net}
spec:
  vpc: left
  cidrBlock: 10.206.10.0/24,fd00:206:10::/64
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: right-net}
spec:
  vpc: right
  cidrBlock: 10.206.11.0/24,fd00:206:11::/64
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: apart-net}
spec:
  vpc: apart
  cidrBlock: 10.206.11.0/24
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: shared}
spec:
  externalSubnet: external
  v4Ip: 198.51.100.102
  v6Ip: 2001:db8:200::102
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: chosen}
spec:
  externalSubnet: external
---
apiVersion: kubeovn.io/v1
kind: OvnSnatRule
metadata: {name: left}
spec:
  ovnEip: shared
  vpcSubnet: left-net
