# A ClusterIP Service in a custom VPC, served by an OVN load balancer.
# The VPC has no route to the cluster's DNS, so the client uses the address:
#
#   kubectl apply -f examples/services.yaml
#   kubectl -n example-services get service web
#   kubectl -n example-services exec deploy/client -- wget -qO- http://CLUSTER-IP
#
# On a single-stack cluster, remove the other family from the Subnet.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: example-vpc
spec:
  namespaces: [example-services]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-services
spec:
  vpc: example-vpc
  cidrBlock: 10.210.0.0/24,fd00:10:210::/112
  enableLb: true
  namespaces: [example-services]
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-services
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: example-services
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: web}
  ports:
  - {port: 80, targetPort: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: example-services
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        ovn.kubernetes.io/logical_switch: example-services
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.37
        command:
        - sh
        - -c
        - |
          mkdir -p /www && cd /www
          hostname >index.html
          seq 20000 | head -c 65536 >blob
          sha256sum <blob >sum
          exec httpd -f -p 8080
        ports:
        - {name: http, containerPort: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: client
  namespace: example-services
spec:
  replicas: 1
  selector:
    matchLabels: {app: client}
  template:
    metadata:
      labels: {app: client}
      annotations:
        ovn.kubernetes.io/logical_switch: example-services
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: client
        image: busybox:1.37
        command: [tail, -f, /dev/null]
