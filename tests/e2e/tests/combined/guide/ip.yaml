# Kube-OVN's user guide: guide/ip.
apiVersion: kubeovn.io/v1
kind: IP
metadata: {name: guide-vm.guide-pods}
spec:
  subnet: guide-shared
  podType: "VirtualMachine"
  namespace: guide-pods
  podName: guide-vm
---
apiVersion: kubeovn.io/v1
kind: IP
metadata: {name: guide-reserved.guide-pods}
spec:
  subnet: guide-shared
  podType: ""
  namespace: guide-pods
  podName: guide-reserved
  v4IpAddress: 10.150.0.100
  v6IpAddress:
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-reserved
  namespace: guide-pods
  labels: {app: guide-reserved}
  annotations:
    ovn.kubernetes.io/logical_switch: guide-shared
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
