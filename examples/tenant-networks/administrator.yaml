# What an administrator sets up once, so that tenants can create networks.
#
#   kubectl label nodes --all ovn.kubernetes.io/external-gw=true
#   kubectl apply -f examples/tenants/0-network.yaml -f examples/tenants/1-dns.yaml
#   kubectl apply -f examples/tenant-networks/administrator.yaml
#
# The first two files have the external network and what DNS servers share; adapt them and the pool's addresses.
apiVersion: kubeovn.io/v1
kind: TenantNetworkClass
metadata:
  name: standard
spec:
  namespaceSelector:
    matchLabels: {tenant-class: standard}
  allowedCIDRs: [10.200.0.0/13, "fd00:10:200::/40"]
  externalSubnet: tenants-external
  quota: {networks: 2, addresses: 100, eips: 2}
---
apiVersion: kubeovn.io/v1
kind: IPPool
metadata:
  name: tenants-load-balancers
spec:
  subnet: tenants-external
  ips: [192.0.2.200..192.0.2.219, "2001:db8:100::200..2001:db8:100::219"]
  loadBalancer:
    modes: [router]
---
apiVersion: v1
kind: Namespace
metadata:
  name: alpha
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
    tenant-class: standard
---
apiVersion: v1
kind: Namespace
metadata:
  name: beta
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
    tenant-class: standard
