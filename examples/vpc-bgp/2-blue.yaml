apiVersion: kubeovn.io/v1
kind: Vlan
metadata:
  name: blue
spec:
  # Adapt: the tenant's VLAN in the data center.
  id: 200
  provider: data-center
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: blue-external
spec:
  vlan: blue
  provider: blue-external.kube-system.ovn
  cidrBlock: 198.51.100.0/24,2001:db8:200::/64
  gateway: 198.51.100.1,2001:db8:200::1
  # Adapt: the routers and the other hosts on the VLAN.
  excludeIps: ["198.51.100.1..198.51.100.9", "2001:db8:200::1..2001:db8:200::9"]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: blue-external
  namespace: kube-system
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "blue-external.kube-system.ovn"}
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: blue
spec:
  namespaces: [blue]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: blue-net
spec:
  vpc: blue
  namespaces: [blue]
  cidrBlock: 10.230.0.0/24,fd00:10:230::/64
---
apiVersion: v1
kind: Secret
metadata:
  name: blue-bgp
  namespace: gateways
stringData:
  password: change-me
---
apiVersion: kubeovn.io/v1
kind: BgpConf
metadata:
  name: blue
spec:
  localASN: 65020
  # Adapt: the tenant's router.
  peerASN: 65001
  neighbours: [198.51.100.2, "2001:db8:200::2"]
  passwordSecretRef: {name: blue-bgp}
  access:
    # Only this VPC may use these sessions.
    vpcs: [blue]
  routeFilters:
    # Only routes within these are learned.
    import: [203.0.113.0/24, "2001:db8:900::/48"]
---
apiVersion: kubeovn.io/v1
kind: VpcEgressGateway
metadata:
  name: blue
  namespace: gateways
spec:
  vpc: blue
  internalSubnet: blue-net
  externalSubnet: blue-external
  externalIPs: ["198.51.100.120,2001:db8:200::120"]
  bgpConf: blue
  # Sources without snat keep their addresses, and are announced.
  policies:
  - subnets: [blue-net]
---
apiVersion: v1
kind: Namespace
metadata:
  name: blue
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: blue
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
        command: [sh, -c, "mkdir -p /www && echo blue >/www/index.html && exec httpd -f -p 80 -h /www"]
