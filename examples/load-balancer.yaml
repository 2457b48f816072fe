# A LoadBalancer Service whose addresses a node announces by ARP and neighbor discovery.
#
#   kubectl apply -f examples/load-balancer.yaml
#   kubectl -n example-load-balancer get service web
#   curl http://EXTERNAL-IP   # from another host
#
# First replace the prefixes 192.0.2. and 2001:db8:100:: with those of the nodes' network.
# On a single-stack cluster, remove the addresses of the other family.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-nodes
spec:
  # With a provider that does not end in "ovn", a Subnet only hands out addresses.
  provider: load-balancers.kube-system
  cidrBlock: 192.0.2.0/24,2001:db8:100::/64
---
apiVersion: kubeovn.io/v1
kind: IPPool
metadata:
  name: example-load-balancers
spec:
  subnet: example-nodes
  # Adapt: addresses that no host and no DHCP server uses.
  ips: [192.0.2.240..192.0.2.243, "2001:db8:100::f0..2001:db8:100::f3"]
  loadBalancer:
    modes: [layer2]
---
apiVersion: v1
kind: Namespace
metadata:
  name: example-load-balancer
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: example-load-balancer
spec:
  type: LoadBalancer
  ipFamilyPolicy: PreferDualStack
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: example-load-balancer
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
        command:
        - sh
        - -c
        - |
          mkdir -p /www/cgi-bin && cd /www
          hostname >index.html
          printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >cgi-bin/client && chmod +x cgi-bin/client
          exec httpd -f -p 8080
