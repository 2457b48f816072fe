# Three tiers, and a visitor that keeps asking the first. Needs the chart value flows.enabled.
#
#   kubectl apply -f examples/flows.yaml
#   weir flows -n example-flows
#   weir flows suggest -n example-flows | kubectl apply -f -
apiVersion: v1
kind: Namespace
metadata:
  name: example-flows
---
apiVersion: v1
kind: Service
metadata:
  name: db
  namespace: example-flows
spec:
  selector: {app: db}
  ports:
  - {port: 80, targetPort: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: db
  namespace: example-flows
spec:
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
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
          printf '#!/bin/sh\necho; echo data' >cgi-bin/page && chmod +x cgi-bin/page
          exec httpd -f -p 8080
---
apiVersion: v1
kind: Service
metadata:
  name: api
  namespace: example-flows
spec:
  selector: {app: api}
  ports:
  - {port: 80, targetPort: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: api
  namespace: example-flows
spec:
  selector:
    matchLabels: {app: api}
  template:
    metadata:
      labels: {app: api}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: api
        image: busybox:1.37
        command:
        - sh
        - -c
        - |
          mkdir -p /www/cgi-bin && cd /www
          printf '#!/bin/sh\necho; wget -qO- http://db/cgi-bin/page' >cgi-bin/page && chmod +x cgi-bin/page
          exec httpd -f -p 8080
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: example-flows
spec:
  selector: {app: web}
  ports:
  - {port: 80, targetPort: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: example-flows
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
          printf '#!/bin/sh\necho; wget -qO- http://api/cgi-bin/page' >cgi-bin/page && chmod +x cgi-bin/page
          exec httpd -f -p 8080
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: visitor
  namespace: example-flows
spec:
  selector:
    matchLabels: {app: visitor}
  template:
    metadata:
      labels: {app: visitor}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: visitor
        image: busybox:1.37
        command:
        - sh
        - -c
        - |
          while sleep 0.2; do echo "got: $(timeout 2 wget -qO- http://web/cgi-bin/page 2>&1)"; done
