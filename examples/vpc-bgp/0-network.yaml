# Two tenants with the same CIDR. Each exchanges routes with its own router, on its own VLAN.
#
#   kubectl apply -f examples/vpc-bgp/
#   kubectl -n gateways wait --for=condition=BgpEstablished --timeout=3m vpc-egress-gateways --all
#   curl http://10.230.0.100/   # behind a router: prints the name of that router's tenant
#
# Needs Multus. First set the values marked "Adapt" in all files of this folder, and the addresses of the two VLANs.
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata:
  name: data-center
spec:
  # Adapt: the nodes' NIC that has the VLANs. It moves into an OVS bridge.
  defaultInterface: eth2
---
# For administrators only.
apiVersion: v1
kind: Namespace
metadata:
  name: gateways
