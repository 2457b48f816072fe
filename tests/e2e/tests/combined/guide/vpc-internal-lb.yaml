# Kube-OVN's user guide: vpc/vpc-internal-lb.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-lb}
spec: {}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-lb-net}
spec:
  vpc: guide-lb
  cidrBlock: 10.155.4.0/24
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-backend
  namespace: guide-pods
  labels: {app: guide-backend}
  annotations:
    ovn.kubernetes.io/logical_switch: guide-lb-net
    ovn.kubernetes.io/ip_address: 10.155.4.20
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
---
apiVersion: kubeovn.io/v1
kind: SwitchLBRule
metadata: {name: guide-selector}
spec:
  vip: 10.155.250.1
  sessionAffinity: ClientIP
  namespace: guide-pods
  ports: [{name: web, port: 8000, targetPort: 8080, protocol: TCP}]
  selector: ["app:guide-backend"]
---
apiVersion: kubeovn.io/v1
kind: SwitchLBRule
metadata: {name: guide-endpoints}
spec:
  vip: 10.155.250.2
  sessionAffinity: ClientIP
  namespace: guide-pods
  ports: [{name: web, port: 8000, targetPort: 8080, protocol: TCP}]
  endpoints: [10.155.4.20, 10.155.4.21]
