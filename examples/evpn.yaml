# Puts the tenant red of examples/vpc-bgp/ into a layer 3 VPN of an EVPN fabric. Apply that folder first.
#
#   kubectl apply -f examples/evpn.yaml
#   kubectl -n gateways patch vpc-egress-gateway red --type=merge -p '{"spec": {"evpnConf": "red"}}'
apiVersion: kubeovn.io/v1
kind: EvpnConf
metadata:
  name: red
spec:
  # Adapt: the VPN's VNI and route targets.
  vni: 1016
  routeTargets: ["65001:1016"]
  access:
    # Only this VPC may join the VPN.
    vpcs: [red]
