# A web server and two clients in a namespace that denies all ingress.
# Kubelet probes still pass. network-policy-allow.yaml then allows one client.
#
#   kubectl apply -f examples/network-policy.yaml
#   kubectl -n example-policy exec deploy/client -- timeout 3 wget -qO- http://web   # times out
apiVersion: v1
kind: Namespace
metadata:
  name: example-policy
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: deny-ingress
  namespace: example-policy
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: example-policy
spec:
  selector: {app: web}
  ports:
  - {port: 80, targetPort: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: example-policy
spec:
  replicas: 1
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
          mkdir -p /www && cd /www
          hostname >index.html
          seq 20000 | head -c 65536 >blob
          sha256sum <blob >sum
          exec httpd -f -p 8080
        ports:
        - {name: http, containerPort: 8080}
        readinessProbe:
          httpGet: {path: /, port: http}
          periodSeconds: 1
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: client
  namespace: example-policy
spec:
  replicas: 1
  selector:
    matchLabels: {app: client}
  template:
    metadata:
      labels: {app: client}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: client
        image: busybox:1.37
        command: [tail, -f, /dev/null]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: other
  namespace: example-policy
spec:
  replicas: 1
  selector:
    matchLabels: {app: other}
  template:
    metadata:
      labels: {app: other}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: other
        image: busybox:1.37
        command: [tail, -f, /dev/null]
