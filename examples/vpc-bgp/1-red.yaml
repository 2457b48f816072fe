apiVersion: kubeovn.io/v1
kind: Vlan
metadata:
  name: red
spec:
  # Adapt: the tenant's VLAN in the data center.
  id: 100
  provider: data-center
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: red-external
spec:
  vlan: red
  provider: red-external.kube-system.ovn
  cidrBlock: 192.0.2.0/24,2001:db8:100::/64
  gateway: 192.0.2.1,2001:db8:100::1
  # Adapt: the routers and the other hosts on the VLAN.
  excludeIps: ["192.0.2.1..192.0.2.9", "2001:db8:100::1..2001:db8:100::9"]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: red-external
  namespace: kube-system
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "red-external.kube-system.ovn"}
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: red
spec:
  namespaces: [red]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: red-net
spec:
  vpc: red
  namespaces: [red]
  cidrBlock: 10.230.0.0/24,fd00:10:230::/64
---
apiVersion: v1
kind: Secret
metadata:
  name: red-bgp
  namespace: gateways
stringData:
  password: change-me
---
apiVersion: kubeovn.io/v1
kind: BgpConf
metadata:
  name: red
spec:
  localASN: 65010
  # Adapt: the tenant's router.
  peerASN: 65001
  neighbours: [192.0.2.2, "2001:db8:100::2"]
  passwordSecretRef: {name: red-bgp}
  access:
    # Only this VPC may use these sessions.
    vpcs: [red]
  routeFilters:
    # Only routes within these are learned.
    import: [203.0.113.0/24, "2001:db8:900::/48"]
---
apiVersion: kubeovn.io/v1
kind: VpcEgressGateway
metadata:
  name: red
  namespace: gateways
spec:
  vpc: red
  internalSubnet: red-net
  externalSubnet: red-external
  externalIPs: ["192.0.2.120,2001:db8:100::120"]
  bgpConf: red
  # Sources without snat keep their addresses, and are announced.
  policies:
  - subnets: [red-net]
---
apiVersion: v1
kind: Namespace
metadata:
  name: red
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: red
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        ovn.kubernetes.io/ip_address: 10.230.0.100,fd00:10:230::100
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.37
        command: [sh, -c, "mkdir -p /www && echo red >/www/index.html && exec httpd -f -p 80 -h /www"]
