# Kube-OVN's user guide: guide/subnet.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-bound}
spec:
  protocol: IPv4
  cidrBlock: 10.152.0.0/24
  gateway: 10.152.0.1
  excludeIps: [10.152.0.1..10.152.0.9]
  gatewayType: distributed
  natOutgoing: true
  routeTable: ""
  namespaces: [guide-bound]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-central}
spec:
  protocol: IPv4
  cidrBlock: 10.152.1.0/24
  gateway: 10.152.1.1
  excludeIps: [10.152.1.1]
  default: false
  natOutgoing: true
  gatewayType: centralized
  gatewayNode: "n1,n2"
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-selected}
spec:
  protocol: IPv4
  cidrBlock: 10.152.2.0/24
  gateway: 10.152.2.1
  excludeIps: [10.152.2.1]
  default: false
  natOutgoing: true
  gatewayType: centralized
  gatewayNodeSelectors:
  - matchLabels: {kubernetes.io/hostname: n1}
  - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: ["n2"]}]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-acl}
spec:
  cidrBlock: 10.152.3.0/24
  allowEWTraffic: false
  acls:
  - {action: drop, direction: to-lport, match: ip4.dst == 10.152.3.7 && ip, priority: 1010}
  - {action: allow-related, direction: from-lport, match: ip4.src == 10.152.3.7 && ip, priority: 1010}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-private}
spec:
  protocol: IPv4
  default: false
  namespaces: [guide-private]
  cidrBlock: 10.152.4.0/24
  private: true
  allowSubnets: [10.150.0.0/24, 10.152.0.0/24]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-options}
spec:
  cidrBlock: 10.152.5.0/24
  disableGatewayCheck: true
  enableMulticastSnoop: true
  mtu: 1320
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: guide-vlan153}
spec:
  id: 153
  provider: guide-net
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-mac, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-mac.guide-pods.ovn"}'
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-mac}
spec:
  vlan: guide-vlan153
  provider: guide-mac.guide-pods.ovn
  cidrBlock: ""
  gateway: ""
  excludeIps: []
