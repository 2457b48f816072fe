# A DPDK program on a vhost-user port. It answers pings from other pods.
#
#   kubectl apply -f examples/dpdk.yaml
#   kubectl run client --image=busybox:1.37 --rm -it -- ping 10.239.0.10
#
# Needs Multus, the chart value dpdk.enabled, and a DPDK node.
apiVersion: v1
kind: Namespace
metadata:
  name: example-dpdk
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-dpdk
spec:
  provider: vhost.example-dpdk.ovn
  cidrBlock: 10.239.0.0/24
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: vhost
  namespace: example-dpdk
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "vhost.example-dpdk.ovn",
     "vhost_user_socket_volume_name": "sockets", "vhost_user_socket_name": "vhost.sock"}
---
apiVersion: v1
kind: Pod
metadata:
  name: testpmd
  namespace: example-dpdk
  labels: {app: testpmd}
  annotations:
    k8s.v1.cni.cncf.io/networks: vhost
    vhost.example-dpdk.ovn.kubernetes.io/ip_address: 10.239.0.10
    vhost.example-dpdk.ovn.kubernetes.io/mac_address: 02:00:0a:ef:00:0a
spec:
  nodeSelector: {ovn.kubernetes.io/ovs_dp_type: userspace}
  terminationGracePeriodSeconds: 1
  containers:
  - name: testpmd
    # Adapt: an image with dpdk-testpmd, such as Debian with the package dpdk-dev.
    image: localhost/testpmd:lab
    command: [sh, -c]
    # The program is the socket's server. It polls, so the limit keeps it from taking a whole CPU.
    args:
    - |
      rm -f /sockets/vhost.sock
      exec dpdk-testpmd --lcores='0@0,1@0' --no-huge -m 256 --no-pci --no-shconf \
        --vdev=virtio_user0,path=/sockets/vhost.sock,server=1,mac=02:00:0a:ef:00:0a \
        -- --forward-mode=icmpecho --total-num-mbufs=4096 --stats-period=60
    resources:
      limits: {cpu: 300m}
    volumeMounts:
    - {name: sockets, mountPath: /sockets}
  volumes:
  - {name: sockets, emptyDir: {}}
