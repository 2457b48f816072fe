# Kube-OVN's user guide: vpc/ovn-l3-ha-based-ecmp-with-bfd.
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: n1}
spec:
  externalSubnet: external
  type: lsp
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: n2}
spec:
  externalSubnet: external
  type: lsp
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-bfd}
spec:
  namespaces: [guide-bfd]
  enableExternal: true
  enableBfd: true
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-bfd-net}
spec:
  vpc: guide-bfd
  cidrBlock: 10.157.1.0/24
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
  namespaces: [guide-bfd]
