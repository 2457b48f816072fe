# The pods of one namespace leave the cluster with a fixed address.
#
#   kubectl apply -f examples/egress-ip.yaml
#   kubectl get egress-ips
#
# First replace the prefixes 203.0.113. and 2001:db8:300:: with those of the nodes' network.
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-node-network
spec:
  # With a provider that does not end in "ovn", a Subnet only hands out addresses.
  provider: egress.kube-system
  cidrBlock: 203.0.113.0/24,2001:db8:300::/64
---
apiVersion: kubeovn.io/v1
kind: IPPool
metadata:
  name: example-egress
spec:
  subnet: example-node-network
  # Adapt: addresses that no host and no DHCP server uses.
  ips: [203.0.113.230..203.0.113.235, "2001:db8:300::e0..2001:db8:300::e5"]
---
apiVersion: kubeovn.io/v1
kind: EgressIP
metadata:
  name: payments
spec:
  pool: example-egress
  namespaceSelector:
    matchLabels: {kubernetes.io/metadata.name: payments}
