# Two tenants with one CIDR, each on a second interface. Needs Multus, and works whether or not Weir is the primary CNI.
#
#   kubectl apply -f examples/secondary-networks.yaml
#   kubectl -n example-green exec client -- wget -qO- 10.213.0.10:8080
apiVersion: v1
kind: Namespace
metadata:
  name: example-green
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: example-green
spec:
  namespaces: [example-green]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-green-lan
spec:
  vpc: example-green
  provider: lan.example-green.ovn
  cidrBlock: 10.213.0.0/24
  excludeIps: [10.213.0.1..10.213.0.10]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lan
  namespace: example-green
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "lan.example-green.ovn"}
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: example-green
  labels: {app: web}
  annotations:
    k8s.v1.cni.cncf.io/networks: lan
    lan.example-green.ovn.kubernetes.io/ip_address: 10.213.0.10
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: web
    image: busybox:1.37
    command: [sh, -c, "mkdir -p /www; echo green >/www/index.html; exec httpd -f -p 8080 -h /www"]
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: example-green
  annotations:
    k8s.v1.cni.cncf.io/networks: lan
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: client
    image: busybox:1.37
    command: [sleep, infinity]
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-amber
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: example-amber
spec:
  namespaces: [example-amber]
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-amber-lan
spec:
  vpc: example-amber
  provider: lan.example-amber.ovn
  cidrBlock: 10.213.0.0/24
  excludeIps: [10.213.0.1..10.213.0.10]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lan
  namespace: example-amber
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "provider": "lan.example-amber.ovn"}
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: example-amber
  labels: {app: web}
  annotations:
    k8s.v1.cni.cncf.io/networks: lan
    lan.example-amber.ovn.kubernetes.io/ip_address: 10.213.0.10
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: web
    image: busybox:1.37
    command: [sh, -c, "mkdir -p /www; echo amber >/www/index.html; exec httpd -f -p 8080 -h /www"]
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: example-amber
  annotations:
    k8s.v1.cni.cncf.io/networks: lan
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: client
    image: busybox:1.37
    command: [sleep, infinity]
