apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web, app.kubernetes.io/version: v1, shipped: v1}}
    spec:
      nodeSelector: {kubernetes.io/hostname: n1}
      terminationGracePeriodSeconds: 0
      containers:
      - {name: web, image: "busybox:1.37", command: [nc, -ll, -p, "8080", -e, echo, web]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: report-v1, namespace: shop}
spec:
  template:
    metadata:
      labels: {app: report, helm.sh/chart: shop-v1}
      annotations: {ovn.kubernetes.io/ip_address: "10.16.9.1,fd00:10:16::901"}
    spec:
      restartPolicy: Never
      containers:
      - {name: report, image: "busybox:1.37", command: [sh, -c, "until nc -w 2 web 80 | grep web; do sleep 1; done"]}
