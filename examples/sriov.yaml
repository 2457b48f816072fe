# A pod with an SR-IOV virtual function, whose address, MAC, VLAN and rate come from Weir.
#
#   kubectl apply -f examples/sriov.yaml
#   kubectl -n example-sriov exec client -- ip address show net1
#
# Needs Multus, the SR-IOV device plugin, and the CNI plugin sriov or host-device.
apiVersion: v1
kind: Namespace
metadata:
  name: example-sriov
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata:
  name: example-sriov
spec:
  # Adapt: 0 is untagged.
  id: 300
  # The field is required, but this ProviderNetwork need not exist.
  provider: example-sriov
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-sriov
spec:
  provider: fast.example-sriov
  vlan: example-sriov
  # Adapt: the network on that VLAN.
  cidrBlock: 203.0.113.0/24
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: fast
  namespace: example-sriov
  annotations:
    # Adapt, here and in the pod: the device plugin's resource.
    k8s.v1.cni.cncf.io/resourceName: example.com/vf
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "host-device",
     "ipam": {"type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock", "provider": "fast.example-sriov"}}
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: example-sriov
  annotations:
    k8s.v1.cni.cncf.io/networks: fast
    fast.example-sriov.kubernetes.io/egress_rate: "500"
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: client
    image: busybox:1.37
    command: [sleep, infinity]
    resources:
      limits: {example.com/vf: 1}
