# Kube-OVN's user guide: advance/ovn-remote-port-mirroring.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-mirror, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-mirror.guide-pods.ovn"}'
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: guide-vlan154}
spec:
  id: 154
  provider: guide-net
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-mirror}
spec:
  protocol: IPv4
  cidrBlock: 10.151.4.0/24
  gateway: 10.151.4.1
  excludeIps: [10.151.4.1..10.151.4.9]
  vlan: guide-vlan154
  provider: guide-mirror.guide-pods.ovn
