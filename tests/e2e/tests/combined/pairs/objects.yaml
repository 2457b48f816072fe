# What the rows of table.rs switch on for their pod.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: peer}
spec:
  vpcPeerings: [{remoteVpc: ovn-cluster, localConnectIP: "10.206.99.2/30,fd00:206:99::2/126"}]
  staticRoutes: [{cidr: 0.0.0.0/0, nextHopIP: 10.206.99.1}, {cidr: "::/0", nextHopIP: "fd00:206:99::1"}]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: peer-net}
spec:
  vpc: peer
  cidrBlock: 10.206.11.0/24,fd00:206:11::/64
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: other}
spec:
  cidrBlock: 10.206.12.0/24,fd00:206:12::/64
  natOutgoing: true
---
apiVersion: kubeovn.io/v1
kind: SecurityGroup
metadata: {name: paired}
spec:
  ingressRules:
  - {policy: deny, priority: 1, ipVersion: ipv4, remoteType: address, remoteAddress: "0.0.0.0/0", protocol: tcp, portRangeMin: 8003, portRangeMax: 8003}
  - {policy: deny, priority: 1, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0", protocol: tcp, portRangeMin: 8003, portRangeMax: 8003}
  - {policy: allow, priority: 2, ipVersion: ipv4, remoteType: address, remoteAddress: "0.0.0.0/0"}
  - {policy: allow, priority: 2, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0"}
  egressRules:
  - {policy: allow, priority: 1, ipVersion: ipv4, remoteType: address, remoteAddress: "0.0.0.0/0"}
  - {policy: allow, priority: 1, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0"}
---
apiVersion: kubeovn.io/v1
kind: VpcNatGateway
metadata: {name: paired}
spec:
  vpc: ovn-cluster
  subnet: other
  lanIp: 10.206.12.254,fd00:206:12::254
  externalSubnets: [external]
  selector: ["kubernetes.io/hostname: n1"]
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata: {name: paired}
spec:
  natGwDp: paired
  externalSubnet: external
  v4ip: 198.51.100.110
  v6ip: 2001:db8:200::110
---
apiVersion: kubeovn.io/v1
kind: IptablesSnatRule
metadata: {name: paired}
spec:
  eip: paired
  internalCIDR: 0.0.0.0/0,::/0
---
apiVersion: kubeovn.io/v1
kind: VpcEgressGateway
metadata: {name: paired, namespace: kube-system}
spec:
  internalSubnet: other
  externalSubnet: external
  externalIPs: ["198.51.100.120,2001:db8:200::120"]
  nodeSelector: [{matchLabels: {kubernetes.io/hostname: n2}}]
  selectors: [{podSelector: {matchLabels: {egress: gateway}}}]
