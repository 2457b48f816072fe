# A network with natOutgoing in the default VPC, and one in a custom VPC behind an egress gateway.
apiVersion: v1
kind: List
items:
  - apiVersion: k8s.cni.cncf.io/v1
    kind: NetworkAttachmentDefinition
    metadata: {name: open, namespace: machines}
    spec:
      config: '{"cniVersion": "0.3.1", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock", "provider": "open.machines.ovn"}'
  - apiVersion: k8s.cni.cncf.io/v1
    kind: NetworkAttachmentDefinition
    metadata: {name: inside, namespace: machines}
    spec:
      config: '{"cniVersion": "0.3.1", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock", "provider": "inside.machines.ovn"}'
  - apiVersion: kubeovn.io/v1
    kind: Subnet
    metadata: {name: machines-open}
    spec: {provider: open.machines.ovn, cidrBlock: 10.214.0.0/24, natOutgoing: true}
  - {apiVersion: kubeovn.io/v1, kind: Vpc, metadata: {name: machines}, spec: {}}
  - apiVersion: kubeovn.io/v1
    kind: Subnet
    metadata: {name: machines-inside}
    spec: {vpc: machines, provider: inside.machines.ovn, cidrBlock: 10.215.0.0/24}
  - apiVersion: kubeovn.io/v1
    kind: VpcEgressGateway
    metadata: {name: egress, namespace: machines}
    spec:
      vpc: machines
      internalSubnet: machines-inside
      externalNetworkMode: PrimaryCNI
      nodeSelector: [{matchLabels: {kubernetes.io/hostname: n1}}]
      policies: [{snat: true, subnets: [machines-inside]}]
