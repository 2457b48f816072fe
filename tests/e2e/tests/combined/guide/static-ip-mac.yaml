# Kube-OVN's user guide: guide/static-ip-mac.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-static}
spec:
  cidrBlock: 10.152.7.0/24,fd00:152:7::/64
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-twice, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-twice.guide-pods.ovn"}'
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-twice}
spec:
  protocol: IPv4
  cidrBlock: 10.152.8.0/24
  gateway: 10.152.8.1
  excludeIps: [10.152.8.1..10.152.8.9]
  provider: guide-twice.guide-pods.ovn
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-static
  namespace: guide-pods
  labels: {app: guide-static}
  annotations:
    ovn.kubernetes.io/logical_switch: guide-static
    ovn.kubernetes.io/ip_address: 10.152.7.26,fd00:152:7::001A
    ovn.kubernetes.io/mac_address: 00:00:00:15:2A:C0
    k8s.v1.cni.cncf.io/networks: '[{"name": "guide-twice", "namespace": "guide-pods", "interface": "net1"}, {"name": "guide-twice", "namespace": "guide-pods", "interface": "net2"}]'
    guide-twice.guide-pods.kubernetes.io/ip_address.net1: 10.152.8.21
    guide-twice.guide-pods.kubernetes.io/mac_address.net1: 00:00:00:15:2A:C1
    guide-twice.guide-pods.kubernetes.io/ip_address.net2: 10.152.8.22
    guide-twice.guide-pods.kubernetes.io/mac_address.net2: 00:00:00:15:2A:C2
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
