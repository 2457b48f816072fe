# A pod on VLAN 100 of the physical network, behind a physical gateway.
#
#   kubectl apply -f examples/underlay.yaml
#   kubectl -n example-underlay get pods -o wide
#   curl http://POD-IP:8080   # from another host on the VLAN
#
# Set the values marked "Adapt" to those of your network first.
# The interface must be on a trunk port, and nodes need a route to the subnet for probes.
# On a single-stack cluster, remove the other family from the Subnet.
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata:
  name: example
spec:
  # Adapt: the nodes' NIC on the physical network. It moves into an OVS bridge.
  defaultInterface: eth2
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata:
  name: example-vlan100
spec:
  # Adapt: 0 is untagged.
  id: 100
  provider: example
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-underlay
spec:
  vlan: example-vlan100
  # Adapt: the VLAN's CIDR and router.
  cidrBlock: 192.0.2.0/24,2001:db8:100::/64
  gateway: 192.0.2.1,2001:db8:100::1
  # Adapt: the gateway and the other hosts on the VLAN.
  excludeIps: ["192.0.2.1..192.0.2.9", "2001:db8:100::1..2001:db8:100::9"]
  namespaces: [example-underlay]
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-underlay
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: example-underlay
spec:
  replicas: 1
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        ovn.kubernetes.io/logical_switch: example-underlay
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
        readinessProbe:
          httpGet: {path: /, port: http}
          periodSeconds: 1
