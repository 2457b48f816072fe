# Prerequisites of several pages of Kube-OVN's user guide. The names without a prefix are the defaults of omitted fields.
apiVersion: v1
kind: Namespace
metadata: {name: guide-pods}
---
apiVersion: v1
kind: Namespace
metadata: {name: guide-bound}
---
apiVersion: v1
kind: Namespace
metadata: {name: guide-private}
---
apiVersion: v1
kind: Namespace
metadata: {name: guide-pool}
---
apiVersion: v1
kind: Namespace
metadata: {name: guide-vpc}
---
apiVersion: v1
kind: Namespace
metadata: {name: guide-ovn-nat}
---
apiVersion: v1
kind: Namespace
metadata: {name: guide-bfd}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-shared}
spec:
  cidrBlock: 10.150.0.0/24
---
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata: {name: guide-net}
spec:
  defaultInterface: eth2
  customInterfaces: [{interface: eth2, nodes: [n2]}]
  nodeSelector:
    matchLabels: {kubernetes.io/os: linux}
    matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n1, n2]}]
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: guide-vlan100}
spec:
  id: 100
  provider: guide-net
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: guide-vlan200}
spec:
  id: 200
  provider: guide-net
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: external}
spec:
  protocol: IPv4
  cidrBlock: 192.0.2.0/24
  gateway: 192.0.2.1
  excludeIps: [192.0.2.1..192.0.2.9]
  vlan: guide-vlan100
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: ovn-vpc-external-network}
spec:
  protocol: IPv4
  cidrBlock: 10.159.0.0/24
  gateway: 10.159.0.1
  excludeIps: [10.159.0.1..10.159.0.9]
  provider: ovn-vpc-external-network.kube-system
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: ovn-vpc-external-network, namespace: kube-system}
spec:
  config: '{"cniVersion": "0.3.0", "type": "macvlan", "master": "eth0", "mode": "bridge",
    "ipam": {"type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "ovn-vpc-external-network.kube-system"}}'
