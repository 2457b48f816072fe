# Kube-OVN's user guide: vpc/security-group.
apiVersion: kubeovn.io/v1
kind: SecurityGroup
metadata: {name: guide-group}
spec:
  allowSameGroupTraffic: true
  egressRules:
  - {ipVersion: ipv4, policy: allow, priority: 2, protocol: all, remoteAddress: 10.150.0.100, remoteType: address}
  - {ipVersion: ipv4, policy: allow, priority: 1, protocol: all, remoteAddress: 10.150.0.1, remoteType: address}
  ingressRules:
  - {ipVersion: ipv4, policy: deny, priority: 2, protocol: icmp, remoteAddress: 10.150.0.100, remoteType: address}
  - {ipVersion: ipv4, policy: allow, priority: 1, protocol: icmp, remoteAddress: 10.150.0.1, remoteType: address}
---
apiVersion: v1
kind: Pod
metadata:
  name: guide-secured
  namespace: guide-pods
  labels: {app: guide-secured}
  annotations:
    ovn.kubernetes.io/logical_switch: guide-shared
    ovn.kubernetes.io/port_security: 'true'
    ovn.kubernetes.io/security_groups: 'guide-group'
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "busybox:lab", command: [httpd, -f, -p, "8080"]}]
