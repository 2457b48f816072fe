# Two peered VPCs. Their pods reach each other and nothing else.
#
#   kubectl apply -f examples/vpcs.yaml
#   kubectl -n example-vpcs get pods -o wide
#   kubectl -n example-vpcs exec deploy/red -- ping -c 1 GREEN-POD-IP
#
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: example-red
spec:
  vpcPeerings:
  - remoteVpc: example-green
    localConnectIP: 10.215.0.1/30,fd00:10:215::1/126
  staticRoutes:
  - {cidr: 10.214.0.0/24, nextHopIP: 10.215.0.2}
  - {cidr: "fd00:10:214::/112", nextHopIP: "fd00:10:215::2"}
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: example-green
spec:
  vpcPeerings:
  - remoteVpc: example-red
    localConnectIP: 10.215.0.2/30,fd00:10:215::2/126
  staticRoutes:
  - {cidr: 10.213.0.0/24, nextHopIP: 10.215.0.1}
  - {cidr: "fd00:10:213::/112", nextHopIP: "fd00:10:215::1"}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-red-pods
spec:
  vpc: example-red
  cidrBlock: 10.213.0.0/24,fd00:10:213::/112
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-green-pods
spec:
  vpc: example-green
  cidrBlock: 10.214.0.0/24,fd00:10:214::/112
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-vpcs
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: red
  namespace: example-vpcs
spec:
  selector:
    matchLabels: {app: red}
  template:
    metadata:
      labels: {app: red}
      annotations:
        ovn.kubernetes.io/logical_switch: example-red-pods
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: red
        image: busybox:1.37
        command: [tail, -f, /dev/null]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: green
  namespace: example-vpcs
spec:
  selector:
    matchLabels: {app: green}
  template:
    metadata:
      labels: {app: green}
      annotations:
        ovn.kubernetes.io/logical_switch: example-green-pods
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: green
        image: busybox:1.37
        command: [tail, -f, /dev/null]
