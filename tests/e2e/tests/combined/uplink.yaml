# Both VLANs of the lab, with an external network on the second.
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata: {name: uplink}
spec:
  defaultInterface: eth2
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: lan}
spec:
  id: 100
  provider: uplink
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: wan}
spec:
  id: 200
  provider: uplink
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: external}
spec:
  vlan: wan
  provider: external.kube-system.ovn
  cidrBlock: 198.51.100.0/24,2001:db8:200::/64
  excludeIps: ["198.51.100.1..198.51.100.9", "2001:db8:200::1..2001:db8:200::9"]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: external, namespace: kube-system}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "external.kube-system.ovn"}
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: floating}
spec:
  externalSubnet: external
  v4Ip: 198.51.100.101
  v6Ip: 2001:db8:200::101
