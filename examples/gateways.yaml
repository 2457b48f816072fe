# A centralized gateway: the pod runs on n2 and leaves the cluster with the address of n1.
#
#   kubectl apply -f examples/gateways.yaml
#   kubectl get subnet example-gateways -o jsonpath='{.status.activateGateway}'
#
# Replace n1 and n2 with two of your nodes.
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-gateways
spec:
  cidrBlock: 10.216.0.0/24,fd00:10:216::/112
  gatewayType: centralized
  # Adapt: the node that traffic leaves through.
  gatewayNode: n1
  natOutgoing: true
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-gateways
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: client
  namespace: example-gateways
spec:
  selector:
    matchLabels: {app: client}
  template:
    metadata:
      labels: {app: client}
      annotations:
        ovn.kubernetes.io/logical_switch: example-gateways
    spec:
      # Adapt: another node, so that the gateway makes a difference.
      nodeSelector: {kubernetes.io/hostname: n2}
      terminationGracePeriodSeconds: 1
      containers:
      - name: client
        image: busybox:1.37
        command: [tail, -f, /dev/null]
