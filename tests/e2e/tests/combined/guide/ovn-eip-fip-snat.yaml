# Kube-OVN's user guide: vpc/ovn-eip-fip-snat.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-extra}
spec:
  protocol: IPv4
  cidrBlock: 198.51.100.0/24
  gateway: 198.51.100.1
  excludeIps: [198.51.100.1..198.51.100.9]
  vlan: guide-vlan200
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-ovn-nat}
spec:
  namespaces: [guide-ovn-nat]
  enableExternal: true
  extraExternalSubnets: [guide-extra]
  staticRoutes: [{cidr: 0.0.0.0/0, nextHopIP: 192.0.2.1, policy: policyDst}]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-ovn-nat-net}
spec:
  vpc: guide-ovn-nat
  cidrBlock: 10.157.0.0/24
  default: false
  disableGatewayCheck: false
  disableInterConnection: true
  enableEcmp: true
  gatewayNode: ""
  gatewayType: distributed
  natOutgoing: false
  private: false
  protocol: IPv4
  provider: ovn
  namespaces: [guide-ovn-nat]
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-nat
  namespace: guide-ovn-nat
  labels: {app: guide-nat}
  annotations:
    ovn.kubernetes.io/logical_switch: guide-ovn-nat-net
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
---
apiVersion: kubeovn.io/v1
kind: Vip
metadata: {name: guide-floating}
spec:
  subnet: guide-ovn-nat-net
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: guide-fip-pod}
spec:
  externalSubnet: external
  type: nat
---
apiVersion: kubeovn.io/v1
kind: OvnFip
metadata: {name: guide-fip-pod}
spec:
  ovnEip: guide-fip-pod
  ipName: guide-nat.guide-ovn-nat
  type: "centralized"
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: guide-fip-vip}
spec:
  externalSubnet: external
  type: nat
---
apiVersion: kubeovn.io/v1
kind: OvnFip
metadata: {name: guide-fip-vip}
spec:
  ovnEip: guide-fip-vip
  ipType: vip
  ipName: guide-floating
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: guide-fip-address}
spec:
  externalSubnet: external
  type: nat
---
apiVersion: kubeovn.io/v1
kind: OvnFip
metadata: {name: guide-fip-address}
spec:
  ovnEip: guide-fip-address
  ipType: vip
  vpc: guide-ovn-nat
  v4Ip: 10.157.0.50
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: guide-snat}
spec:
  type: nat
---
apiVersion: kubeovn.io/v1
kind: OvnSnatRule
metadata: {name: guide-subnet}
spec:
  ovnEip: guide-snat
  vpcSubnet: guide-ovn-nat-net
---
apiVersion: kubeovn.io/v1
kind: OvnSnatRule
metadata: {name: guide-pod}
spec:
  ovnEip: guide-snat
  ipName: guide-nat.guide-ovn-nat
---
apiVersion: kubeovn.io/v1
kind: OvnSnatRule
metadata: {name: guide-address}
spec:
  ovnEip: guide-snat
  vpc: guide-ovn-nat
  v4IpCidr: 10.157.0.51
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: guide-dnat}
spec:
  externalSubnet: guide-extra
  type: nat
---
apiVersion: kubeovn.io/v1
kind: OvnDnatRule
metadata: {name: guide-pod}
spec:
  ovnEip: guide-dnat
  ipName: guide-nat.guide-ovn-nat
  protocol: tcp
  internalPort: "8080"
  externalPort: "8000"
---
apiVersion: kubeovn.io/v1
kind: OvnDnatRule
metadata: {name: guide-vip}
spec:
  ovnEip: guide-dnat
  ipType: vip
  ipName: guide-floating
  protocol: tcp
  internalPort: "8080"
  externalPort: "8001"
---
apiVersion: kubeovn.io/v1
kind: OvnDnatRule
metadata: {name: guide-address}
spec:
  ovnEip: guide-dnat
  vpc: guide-ovn-nat
  v4Ip: 10.157.0.52
  protocol: tcp
  internalPort: "8080"
  externalPort: "8002"
