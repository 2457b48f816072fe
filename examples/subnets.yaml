# A subnet for one namespace. Its pods leave the cluster with their node's address.
#
#   kubectl apply -f examples/subnets.yaml
#   kubectl -n example-subnets get pods -o wide
#
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-subnets
spec:
  cidrBlock: 10.211.0.0/24,fd00:10:211::/112
  excludeIps: ["10.211.0.1..10.211.0.9", "fd00:10:211::1..fd00:10:211::9"]
  natOutgoing: true
  namespaces: [example-subnets]
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-subnets
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: client
  namespace: example-subnets
spec:
  selector:
    matchLabels: {app: client}
  template:
    metadata:
      labels: {app: client}
      annotations:
        ovn.kubernetes.io/logical_switch: example-subnets
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: client
        image: busybox:1.37
        command: [tail, -f, /dev/null]
