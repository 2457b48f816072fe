# Kube-OVN's user guide: vpc/vpc-internal-dns.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-dns}
spec: {}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-dns-net}
spec:
  vpc: guide-dns
  cidrBlock: 10.155.5.0/24
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: vpc-dns, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: guide-dns}
rules:
- {apiGroups: [""], resources: [endpoints, services, pods, namespaces], verbs: [list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: guide-dns}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: guide-dns}
subjects: [{kind: ServiceAccount, name: vpc-dns, namespace: kube-system}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: vpc-dns-corefile, namespace: kube-system}
data:
  Corefile: |
    .:53 {
        errors
        kubernetes cluster.local in-addr.arpa ip6.arpa
        prometheus :9153
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-dns, namespace: default}
spec:
  config: '{"cniVersion": "0.3.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-dns.default.ovn"}'
---
apiVersion: v1
kind: ConfigMap
metadata: {name: vpc-dns-config, namespace: kube-system}
data:
  coredns-vip: 10.155.250.53
  enable-vpc-dns: "true"
  nad-name: guide-dns
  nad-provider: guide-dns.default.ovn
---
apiVersion: kubeovn.io/v1
kind: VpcDns
metadata: {name: guide-dns}
spec:
  vpc: guide-dns
  subnet: guide-dns-net
  replicas: 1
