# A NodePort Service that shows each client its own address. It works with kube-proxy and with Weir's replacement.
#
#   kubectl apply -f examples/node-port.yaml
#   kubectl -n example-node-port get pods -o wide
#   curl http://ADDRESS-OF-THE-PODS-NODE:30080/cgi-bin/client
apiVersion: v1
kind: Namespace
metadata:
  name: example-node-port
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: example-node-port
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
          mkdir -p /www/cgi-bin
          printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >/www/cgi-bin/client
          chmod +x /www/cgi-bin/client
          exec httpd -f -p 8080 -h /www
        ports:
        - {name: http, containerPort: 8080}
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: example-node-port
spec:
  type: NodePort
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
  selector: {app: web}
  ports:
  - {port: 80, targetPort: http, nodePort: 30080}
