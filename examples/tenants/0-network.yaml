# Two tenants with the same CIDR on one external network: red uses OVN NAT, blue a NAT gateway.
#
#   kubectl label nodes --all ovn.kubernetes.io/external-gw=true
#   kubectl apply -f examples/tenants/
#   kubectl wait --for=condition=Ready --timeout=3m vpc-dnses,router-lb-rules,iptables-dnat-rules --all
#   curl http://192.0.2.102 http://192.0.2.110   # from a host on the external network
#
# Needs Multus. First set the values marked "Adapt", and replace the prefixes
# 192.0.2. and 2001:db8:100:: in all files of this folder with those of your external network.
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata:
  name: tenants
spec:
  # Adapt: the nodes' NIC on the external network. It moves into an OVS bridge.
  defaultInterface: eth2
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata:
  name: tenants-vlan100
spec:
  # Adapt: 0 is untagged.
  id: 100
  provider: tenants
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: tenants-external
spec:
  vlan: tenants-vlan100
  provider: tenants-external.kube-system.ovn
  cidrBlock: 192.0.2.0/24,2001:db8:100::/64
  gateway: 192.0.2.1,2001:db8:100::1
  # Adapt: the gateway and the other hosts on the VLAN.
  excludeIps: ["192.0.2.1..192.0.2.9", "2001:db8:100::1..2001:db8:100::9"]
---
# The second interface of gateway pods.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: tenants-external
  namespace: kube-system
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "tenants-external.kube-system.ovn"}
