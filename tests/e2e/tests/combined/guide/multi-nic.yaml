# Kube-OVN's user guide: advance/multi-nic.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-macvlan, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "macvlan", "master": "eth0", "mode": "bridge",
    "ipam": {"type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-macvlan.guide-pods"}}'
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-macvlan}
spec:
  protocol: IPv4
  provider: guide-macvlan.guide-pods
  cidrBlock: 10.153.4.0/24
  gateway: 10.153.4.1
  excludeIps: [10.153.4.0..10.153.4.9]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-second, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-second.guide-pods.ovn"}'
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-second}
spec:
  protocol: IPv4
  provider: guide-second.guide-pods.ovn
  cidrBlock: 10.153.5.0/24
  gateway: 10.153.5.1
  excludeIps: [10.153.5.0..10.153.5.9]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-unbound, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-unbound.guide-pods.ovn"}'
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-plain}
spec:
  protocol: IPv4
  provider: ovn
  cidrBlock: 10.153.6.0/24
  gateway: 10.153.6.1
  excludeIps: [10.153.6.0..10.153.6.9]
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-multi-nic
  namespace: guide-pods
  labels: {app: guide-multi-nic}
  annotations:
    k8s.v1.cni.cncf.io/networks: guide-pods/guide-macvlan,guide-pods/guide-second,guide-pods/guide-unbound
    guide-macvlan.guide-pods.kubernetes.io/ip_address: 10.153.4.40
    guide-macvlan.guide-pods.kubernetes.io/mac_address: 00:00:00:15:3A:C4
    guide-second.guide-pods.ovn.kubernetes.io/routes: '[{"dst": "10.153.200.7/24", "gw": "10.153.5.9"}, {"gw": "10.153.5.9"}]'
    guide-unbound.guide-pods.ovn.kubernetes.io/logical_switch: guide-plain
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
