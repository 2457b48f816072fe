# Kube-OVN's user guide: guide/ippool.
apiVersion: kubeovn.io/v1
kind: IPPool
metadata: {name: guide-pool}
spec:
  subnet: guide-shared
  ips: ["10.150.0.130", "10.150.0.142/30", "10.150.0.150..10.150.0.159"]
  namespaces: [guide-pool]
  enableAddressSet: true
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-pool
  namespace: guide-pool
  labels: {app: guide-pool}
  annotations:
    ovn.kubernetes.io/ip_pool: guide-pool
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
