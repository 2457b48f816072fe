# Kube-OVN's user guide: vpc/vpc.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-vpc}
spec:
  namespaces: [guide-vpc]
  defaultSubnet: guide-vpc-net
  staticRoutes:
  - {cidr: 0.0.0.0/0, nextHopIP: 10.155.0.200, policy: policyDst}
  - {cidr: 10.155.200.0/24, nextHopIP: 10.155.0.201, policy: policySrc, routeTable: "guide-table"}
  policyRoutes:
  - {action: drop, match: ip4.src==10.155.0.0/24 && ip4.dst==10.155.0.99, priority: 21}
  - {action: reroute, match: ip4.src==10.155.0.0/24, nextHopIP: 10.155.0.200, priority: 20}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-vpc-net}
spec:
  vpc: guide-vpc
  cidrBlock: 10.155.0.0/24
  protocol: IPv4
  namespaces: [guide-vpc]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ovn-vpc-nat-config, namespace: kube-system}
data:
  image: busybox:lab
  nodeSelector: |
    kubernetes.io/hostname: n1
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ovn-vpc-nat-gw-config, namespace: kube-system}
data:
  enable-vpc-nat-gw: 'true'
---
apiVersion: kubeovn.io/v1
kind: VpcNatGateway
metadata: {name: guide-vpc}
spec:
  vpc: guide-vpc
  subnet: guide-vpc-net
  lanIp: 10.155.0.200
  selector: ["kubernetes.io/hostname: n1", "kubernetes.io/os: linux"]
  externalSubnets: [ovn-vpc-external-network]
  noDefaultEIP: false
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata: {name: guide-dnat}
spec:
  natGwDp: guide-vpc
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata: {name: guide-snat}
spec:
  natGwDp: guide-vpc
  v4ip: 10.159.0.100
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata: {name: guide-fip}
spec:
  natGwDp: guide-vpc
  externalSubnet: ovn-vpc-external-network
---
apiVersion: kubeovn.io/v1
kind: IptablesDnatRule
metadata: {name: guide-dnat}
spec:
  eip: guide-dnat
  externalPort: '8000'
  internalIp: 10.155.0.20
  internalPort: '8080'
  protocol: tcp
---
apiVersion: kubeovn.io/v1
kind: IptablesSnatRule
metadata: {name: guide-snat}
spec:
  eip: guide-snat
  internalCIDR: 10.155.0.0/24
---
apiVersion: kubeovn.io/v1
kind: IptablesFIPRule
metadata: {name: guide-fip}
spec:
  eip: guide-fip
  internalIp: 10.155.0.21
