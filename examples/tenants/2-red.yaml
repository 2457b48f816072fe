# A tenant behind OVN NAT.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: red
spec:
  namespaces: [red]
  extraExternalSubnets: [tenants-external]
  staticRoutes:
  - {cidr: 0.0.0.0/0, nextHopIP: 192.0.2.1}
  - {cidr: "::/0", nextHopIP: "2001:db8:100::1"}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: red-net
spec:
  vpc: red
  namespaces: [red]
  cidrBlock: 10.220.0.0/24,fd00:10:220::/64
---
apiVersion: v1
kind: Namespace
metadata:
  name: red
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
---
# Port 8080 is open to all, and port 9090 only to the group's members.
apiVersion: kubeovn.io/v1
kind: SecurityGroup
metadata:
  name: red
spec:
  allowSameGroupTraffic: true
  ingressRules:
  - {policy: allow, priority: 10, ipVersion: ipv4, remoteType: address, remoteAddress: 0.0.0.0/0, protocol: tcp, portRangeMin: 8080, portRangeMax: 8080}
  - {policy: allow, priority: 10, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0", protocol: tcp, portRangeMin: 8080, portRangeMax: 8080}
  egressRules:
  - {policy: allow, priority: 10, ipVersion: ipv4, remoteType: address, remoteAddress: 0.0.0.0/0}
  - {policy: allow, priority: 10, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0"}
  access:
    namespaces: [red]
---
apiVersion: kubeovn.io/v1
kind: VpcDns
metadata:
  name: red
spec:
  vpc: red
  subnet: red-net
  replicas: 1
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: red
spec:
  replicas: 2
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        ovn.kubernetes.io/security_groups: red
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
          echo "red $(hostname)" | tee red >index.html
          printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >cgi-bin/client && chmod +x cgi-bin/client
          httpd -p 8080
          exec httpd -f -p 9090
        readinessProbe:
          httpGet: {path: /red, port: 9090}
          periodSeconds: 2
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: db
  namespace: red
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
      annotations:
        ovn.kubernetes.io/security_groups: red
        ovn.kubernetes.io/ip_address: 10.220.0.100,fd00:10:220::100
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
          echo "red $(hostname)" | tee red >index.html
          printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >cgi-bin/client && chmod +x cgi-bin/client
          httpd -p 8080
          exec httpd -f -p 9090
        readinessProbe:
          httpGet: {path: /red, port: 9090}
          periodSeconds: 2
---
apiVersion: kubeovn.io/v1
kind: SwitchLBRule
metadata:
  name: red-web
spec:
  vip: 10.221.0.1,fd00:10:221::1
  namespace: red
  selector: ["app:web"]
  ports:
  - {name: http, port: 80, targetPort: 8080}
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata:
  name: red-shared
spec:
  externalSubnet: tenants-external
  v4Ip: 192.0.2.100
  v6Ip: 2001:db8:100::100
---
apiVersion: kubeovn.io/v1
kind: OvnSnatRule
metadata:
  name: red
spec:
  ovnEip: red-shared
  vpcSubnet: red-net
---
apiVersion: kubeovn.io/v1
kind: OvnDnatRule
metadata:
  name: red-db
spec:
  ovnEip: red-shared
  protocol: tcp
  externalPort: "8000"
  internalPort: "8080"
  vpc: red
  v4Ip: 10.220.0.100
  v6Ip: fd00:10:220::100
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata:
  name: red-db
spec:
  externalSubnet: tenants-external
  v4Ip: 192.0.2.101
  v6Ip: 2001:db8:100::101
---
apiVersion: kubeovn.io/v1
kind: OvnFip
metadata:
  name: red-db
spec:
  ovnEip: red-db
  vpc: red
  v4Ip: 10.220.0.100
  v6Ip: fd00:10:220::100
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata:
  name: red-web
spec:
  externalSubnet: tenants-external
  v4Ip: 192.0.2.102
  v6Ip: 2001:db8:100::102
---
apiVersion: kubeovn.io/v1
kind: RouterLBRule
metadata:
  name: red-web
spec:
  ovnEip: red-web
  vpc: red
  namespace: red
  selector: ["app:web"]
  ports:
  - {name: http, port: 80, targetPort: 8080}
