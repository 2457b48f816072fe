# A subnet that every speaker announces, and a pod that its own node announces as well.
#
#   kubectl apply -f examples/bgp.yaml
#
# The speakers must be running: see docs/tasks/bgp.md.
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-bgp
  annotations:
    ovn.kubernetes.io/bgp: "true"
spec:
  cidrBlock: 10.229.0.0/24,fd00:10:229::/112
  natOutgoing: false
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-bgp
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: example-bgp
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        ovn.kubernetes.io/logical_switch: example-bgp
        ovn.kubernetes.io/bgp: local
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
