# A pod that receives at most 20 Mbit/s and sends at most 10 Mbit/s.
#
#   kubectl apply -f examples/qos.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: example-qos
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: limited
  namespace: example-qos
spec:
  selector:
    matchLabels: {app: limited}
  template:
    metadata:
      labels: {app: limited}
      annotations:
        ovn.kubernetes.io/ingress_rate: "20"
        ovn.kubernetes.io/egress_rate: "10"
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: limited
        image: busybox:1.37
        command: [tail, -f, /dev/null]
