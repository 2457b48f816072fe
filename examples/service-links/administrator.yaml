# What an administrator sets up once, so that ordinary software runs in tenants' networks.
#
#   kubectl apply -f examples/service-links/administrator.yaml
apiVersion: kubeovn.io/v1
kind: TenantNetworkClass
metadata:
  name: apps
spec:
  namespaceSelector:
    matchLabels: {tenant-class: apps}
  allowedCIDRs: [10.200.0.0/13, "fd00:10:200::/40"]
  serviceLink:
    sharedServices: [default/kubernetes]
    # Pods reach the internet. List the private ranges that they may reach too in privateCIDRs.
    natOutgoing: true
    exportTo:
      # Adapt: the namespaces of your Ingress controller and of Prometheus.
      namespaces: [platform]
      # The API server, for webhooks.
      hostNetwork: true
---
apiVersion: v1
kind: Namespace
metadata:
  name: acme
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
    tenant-class: apps
---
apiVersion: v1
kind: Namespace
metadata:
  name: globex
  labels:
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
    tenant-class: apps
---
apiVersion: v1
kind: Namespace
metadata:
  name: platform
---
# A client in the default network, in the place of an Ingress controller.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: client
  namespace: platform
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
