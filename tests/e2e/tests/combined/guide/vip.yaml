# Kube-OVN's user guide: advance/vip.
apiVersion: kubeovn.io/v1
kind: Vip
metadata: {name: guide-any}
spec:
  subnet: guide-shared
  type: ""
---
apiVersion: kubeovn.io/v1
kind: Vip
metadata: {name: guide-fixed}
spec:
  subnet: guide-shared
  v4ip: "10.150.0.101"
---
apiVersion: kubeovn.io/v1
kind: Vip
metadata: {name: guide-lb}
spec:
  subnet: guide-shared
  type: switch_lb_vip
---
apiVersion: kubeovn.io/v1
kind: Vip
metadata: {name: guide-pair}
spec:
  subnet: guide-shared
  namespace: guide-pods
  selector: ["app: guide-vip"]
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-vip
  namespace: guide-pods
  labels: {app: guide-vip}
  annotations:
    ovn.kubernetes.io/vip: guide-any
    ovn.kubernetes.io/aaps: guide-pair
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
