# What `lab show` looks at: four pods spread over the nodes, and a Service whose one backend is on a chosen node (@BACKEND_NODE@).
apiVersion: v1
kind: Namespace
metadata: {name: show}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: show}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor, labelSelector: {matchLabels: {app: web}}}
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: docker.io/library/busybox:lab
        imagePullPolicy: Never
        command: [sh, -c, "head -c 65536 /dev/urandom >/www/blob; sha256sum </www/blob >/www/sum; hostname >/www/index.html; exec httpd -f -p 8080 -h /www"]
        ports: [{containerPort: 8080}]
        securityContext: {capabilities: {add: [NET_RAW]}} # For ping; CRI-O does not grant it by default.
        readinessProbe: {httpGet: {path: /sum, port: 8080}, periodSeconds: 1}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: backend, namespace: show}
spec:
  replicas: 1
  selector: {matchLabels: {app: backend}}
  template:
    metadata: {labels: {app: backend}}
    spec:
      nodeSelector: {kubernetes.io/hostname: "@BACKEND_NODE@"}
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: docker.io/library/busybox:lab
        imagePullPolicy: Never
        command: [sh, -c, "head -c 65536 /dev/urandom >/www/blob; sha256sum </www/blob >/www/sum; hostname >/www/index.html; exec httpd -f -p 8080 -h /www"]
        ports: [{containerPort: 8080}]
        securityContext: {capabilities: {add: [NET_RAW]}} # For ping; CRI-O does not grant it by default.
        readinessProbe: {httpGet: {path: /sum, port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: backend, namespace: show}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: backend}
  ports: [{port: 80, targetPort: 8080}]
