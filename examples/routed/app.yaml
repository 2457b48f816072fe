# An ordinary application, which prints the name of its namespace.
#
#   kubectl -n team-a apply -f examples/routed/app.yaml
apiVersion: v1
kind: Service
metadata:
  name: web
  labels: {app: web}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.37
        env:
        - {name: TENANT, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        command:
        - sh
        - -c
        - |
          mkdir -p /www && cd /www
          echo "$TENANT" >index.html
          echo "web_info{served_by=\"$TENANT/$HOSTNAME\"} 1" >metrics.txt
          exec httpd -f -p 8080
        ports: [{containerPort: 8080}]
        readinessProbe:
          httpGet: {path: /, port: 8080}
          periodSeconds: 2
