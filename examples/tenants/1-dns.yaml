# What all VpcDns objects share.
apiVersion: v1
kind: ConfigMap
metadata:
  name: vpc-dns-config
  namespace: kube-system
data:
  # Adapt: the cluster's DNS address, which pods already have in resolv.conf.
  coredns-vip: 10.96.0.10
  nad-provider: vpc-dns.kube-system.ovn
---
# CoreDNS reaches the API server through a second interface, in this subnet of the default VPC.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: vpc-dns
spec:
  provider: vpc-dns.kube-system.ovn
  cidrBlock: 10.219.0.0/24
  natOutgoing: true
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: vpc-dns
  namespace: kube-system
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "vpc-dns.kube-system.ovn"}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: vpc-dns-corefile
  namespace: kube-system
data:
  # The import limits the answers to the VPC's namespaces. Add `forward . /etc/resolv.conf` for outside names.
  Corefile: |
    .:53 {
        errors
        kubernetes cluster.local in-addr.arpa ip6.arpa {
            import /etc/vpc-dns/namespaces
        }
        prometheus :9153
        cache 30
        reload
    }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vpc-dns
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:vpc-dns
rules:
- {apiGroups: [""], resources: [services, pods, namespaces], verbs: [list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vpc-dns
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:vpc-dns"}
subjects: [{kind: ServiceAccount, name: vpc-dns, namespace: kube-system}]
