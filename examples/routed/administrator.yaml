# A class that isolates each namespace with its labels, and two such namespaces.
#
#   kubectl apply -f examples/routed/administrator.yaml
apiVersion: kubeovn.io/v1
kind: TenantNetworkClass
metadata:
  name: teams
spec:
  namespaceSelector:
    matchLabels: {tenant-class: teams}
  routed:
    # Adapt: ranges that nothing else uses. A single-stack cluster uses only that of its family.
    cidrs: [10.176.0.0/12, "fd00:10:176::/64"]
    sharedServices: [default/kubernetes]
    # Pods reach the internet. List the private ranges that they may reach too in privateCIDRs.
    natOutgoing: true
    clients:
      # Adapt: the namespaces of your Ingress controller, of Prometheus and of operators.
      namespaces: [infra]
      # The API server, for webhooks.
      hostNetwork: true
---
apiVersion: v1
kind: Namespace
metadata:
  name: team-a
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
    tenant-class: teams
---
apiVersion: v1
kind: Namespace
metadata:
  name: team-b
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
    tenant-class: teams
---
apiVersion: v1
kind: Namespace
metadata:
  name: infra
---
# A client in the default network, in the place of an Ingress controller.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: client
  namespace: infra
spec:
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
