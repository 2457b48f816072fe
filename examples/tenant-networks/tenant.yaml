# What the admin of a namespace applies: a network, a workload and a LoadBalancer Service.
#
#   kubectl -n alpha apply -f examples/tenant-networks/tenant.yaml
#   kubectl -n alpha get tenant-networks,services
#
# The same file works in the namespace beta, with the same CIDR.
apiVersion: kubeovn.io/v1
kind: TenantNetwork
metadata:
  name: main
spec:
  cidr: 10.200.0.0/24,fd00:10:200::/112
  natOutgoing: true
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  type: LoadBalancer
  ipFamilyPolicy: PreferDualStack
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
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
          hostname >index.html
          printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >cgi-bin/client && chmod +x cgi-bin/client
          exec httpd -f -p 8080
        readinessProbe:
          httpGet: {path: /, port: 8080}
          periodSeconds: 2
