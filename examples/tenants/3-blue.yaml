# A tenant behind a NAT gateway.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: blue
spec:
  namespaces: [blue]
  staticRoutes:
  - {cidr: 0.0.0.0/0, nextHopIP: 10.220.0.254}
  - {cidr: "::/0", nextHopIP: "fd00:10:220::254"}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: blue-net
spec:
  vpc: blue
  namespaces: [blue]
  cidrBlock: 10.220.0.0/24,fd00:10:220::/64
---
apiVersion: v1
kind: Namespace
metadata:
  name: blue
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
---
# Port 8080 is open to all, and port 9090 only to the group's members.
apiVersion: kubeovn.io/v1
kind: SecurityGroup
metadata:
  name: blue
spec:
  allowSameGroupTraffic: true
  ingressRules:
  - {policy: allow, priority: 10, ipVersion: ipv4, remoteType: address, remoteAddress: 0.0.0.0/0, protocol: tcp, portRangeMin: 8080, portRangeMax: 8080}
  - {policy: allow, priority: 10, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0", protocol: tcp, portRangeMin: 8080, portRangeMax: 8080}
  egressRules:
  - {policy: allow, priority: 10, ipVersion: ipv4, remoteType: address, remoteAddress: 0.0.0.0/0}
  - {policy: allow, priority: 10, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0"}
  access:
    namespaces: [blue]
---
apiVersion: kubeovn.io/v1
kind: VpcDns
metadata:
  name: blue
spec:
  vpc: blue
  subnet: blue-net
  replicas: 1
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: blue
spec:
  replicas: 2
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        ovn.kubernetes.io/security_groups: blue
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.37
        command:
        - sh
        - -c
        - |
          mkdir -p /www/cgi-bin && cd /www
          echo "blue $(hostname)" | tee blue >index.html
          printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >cgi-bin/client && chmod +x cgi-bin/client
          httpd -p 8080
          exec httpd -f -p 9090
        readinessProbe:
          httpGet: {path: /blue, port: 9090}
          periodSeconds: 2
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: db
  namespace: blue
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
      annotations:
        ovn.kubernetes.io/security_groups: blue
        ovn.kubernetes.io/ip_address: 10.220.0.200,fd00:10:220::200
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: busybox:1.37
        command:
        - sh
        - -c
        - |
          mkdir -p /www/cgi-bin && cd /www
          echo "blue $(hostname)" | tee blue >index.html
          printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >cgi-bin/client && chmod +x cgi-bin/client
          httpd -p 8080
          exec httpd -f -p 9090
        readinessProbe:
          httpGet: {path: /blue, port: 9090}
          periodSeconds: 2
---
apiVersion: kubeovn.io/v1
kind: SwitchLBRule
metadata:
  name: blue-web
spec:
  vip: 10.221.0.1,fd00:10:221::1
  namespace: blue
  selector: ["app:web"]
  ports:
  - {name: http, port: 80, targetPort: 8080}
---
apiVersion: kubeovn.io/v1
kind: VpcNatGateway
metadata:
  name: blue
spec:
  vpc: blue
  subnet: blue-net
  lanIp: 10.220.0.254,fd00:10:220::254
  externalSubnets: [tenants-external]
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata:
  name: blue-shared
spec:
  natGwDp: blue
  externalSubnet: tenants-external
  v4ip: 192.0.2.110
  v6ip: 2001:db8:100::110
---
apiVersion: kubeovn.io/v1
kind: IptablesSnatRule
metadata:
  name: blue
spec:
  eip: blue-shared
  internalCIDR: 10.220.0.0/24,fd00:10:220::/64
---
# To the SwitchLBRule's VIP.
apiVersion: kubeovn.io/v1
kind: IptablesDnatRule
metadata:
  name: blue-web
spec:
  eip: blue-shared
  protocol: tcp
  externalPort: "80"
  internalIp: 10.221.0.1,fd00:10:221::1
  internalPort: "80"
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata:
  name: blue-db
spec:
  natGwDp: blue
  externalSubnet: tenants-external
  v4ip: 192.0.2.111
  v6ip: 2001:db8:100::111
  qosPolicy: blue-db
---
apiVersion: kubeovn.io/v1
kind: IptablesFIPRule
metadata:
  name: blue-db
spec:
  eip: blue-db
  internalIp: 10.220.0.200,fd00:10:220::200
---
apiVersion: kubeovn.io/v1
kind: QoSPolicy
metadata:
  name: blue-db
spec:
  bindingType: EIP
  bandwidthLimitRules:
  - {name: in, direction: ingress, rateMax: "20"}
  - {name: out, direction: egress, rateMax: "20"}
