# A pod with a static address, and a StatefulSet that keeps an address from an IPPool.
#
#   kubectl apply -f examples/addresses.yaml
#   kubectl -n example-addresses get pods -o wide
#   kubectl -n example-addresses delete pod db-0   # comes back with the same address
#
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-addresses
spec:
  cidrBlock: 10.212.0.0/24,fd00:10:212::/112
---
apiVersion: kubeovn.io/v1
kind: IPPool
metadata:
  name: example-databases
spec:
  subnet: example-addresses
  ips: ["10.212.0.32/28", "fd00:10:212::20/124"]
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-addresses
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
  namespace: example-addresses
spec:
  serviceName: db
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
      annotations:
        ovn.kubernetes.io/logical_switch: example-addresses
        ovn.kubernetes.io/ip_pool: example-databases
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: busybox:1.37
        command: [tail, -f, /dev/null]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: static
  namespace: example-addresses
spec:
  # Two pods cannot have the address at once.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: static}
  template:
    metadata:
      labels: {app: static}
      annotations:
        ovn.kubernetes.io/logical_switch: example-addresses
        ovn.kubernetes.io/ip_address: 10.212.0.100,fd00:10:212::100
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: static
        image: busybox:1.37
        command: [tail, -f, /dev/null]
