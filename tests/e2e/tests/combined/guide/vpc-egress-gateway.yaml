# Kube-OVN's user guide: vpc/vpc-egress-gateway.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: guide-egress, namespace: guide-pods}
spec:
  config: '{"cniVersion": "0.3.0", "type": "macvlan", "master": "eth0", "mode": "bridge",
    "ipam": {"type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
    "provider": "guide-egress.guide-pods"}}'
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-egress}
spec:
  protocol: IPv4
  provider: guide-egress.guide-pods
  cidrBlock: 10.156.0.0/24
  gateway: 10.156.0.1
  excludeIps: [10.156.0.0..10.156.0.9]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-clients}
spec:
  cidrBlock: 10.156.1.0/24
---
apiVersion: kubeovn.io/v1
kind: VpcEgressGateway
metadata: {name: guide-egress, namespace: guide-pods}
spec:
  vpc: ovn-cluster
  replicas: 1
  externalSubnet: guide-egress
  policies: [{snat: true, subnets: [guide-clients]}]
  externalIPs: [10.156.0.9, 10.156.0.10]
  nodeSelector: [{matchLabels: {kubernetes.io/hostname: n2}}]
  bandwidth: {ingress: 200, egress: 1Gi}
