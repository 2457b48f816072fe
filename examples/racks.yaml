# One subnet with a range for each rack. A pod gets an address from the pool that selects its node.
#
#   kubectl apply -f examples/racks.yaml
#   kubectl -n example-racks get pods -o wide
#
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-racks
spec:
  cidrBlock: 10.218.0.0/24,fd00:10:218::/112
  namespaces: [example-racks]
---
apiVersion: kubeovn.io/v1
kind: IPPool
metadata:
  name: example-rack-1
spec:
  subnet: example-racks
  ips: [10.218.0.64/26, "fd00:10:218::100/120"]
  allocation:
    # Adapt: for example topology.kubernetes.io/zone: a.
    nodeSelector:
      matchLabels: {kubernetes.io/hostname: n1}
---
apiVersion: kubeovn.io/v1
kind: IPPool
metadata:
  name: example-rack-2
spec:
  subnet: example-racks
  ips: [10.218.0.128/26, "fd00:10:218::200/120"]
  allocation:
    nodeSelector:
      matchLabels: {kubernetes.io/hostname: n2}
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-racks
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: everywhere
  namespace: example-racks
spec:
  selector:
    matchLabels: {app: everywhere}
  template:
    metadata:
      labels: {app: everywhere}
      annotations:
        ovn.kubernetes.io/logical_switch: example-racks
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: shell, image: "busybox:1.37", command: [sleep, "1000000"]}
