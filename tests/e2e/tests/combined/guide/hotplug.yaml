# Kube-OVN's user guide: kubevirt/hotplug.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-hotplug, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-hotplug.guide-pods.ovn"}'
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-hotplug}
spec:
  protocol: IPv4
  provider: guide-hotplug.guide-pods.ovn
  cidrBlock: 10.154.2.0/24
  gateway: 10.154.2.1
  excludeIps: [10.154.2.0..10.154.2.9]
