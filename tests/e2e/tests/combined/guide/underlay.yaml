# Kube-OVN's user guide: start/underlay.
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: guide-untagged}
spec:
  id: 0
  provider: guide-net
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: guide-vlan151}
spec:
  id: 151
  provider: guide-net
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: guide-vlan152}
spec:
  id: 152
  provider: guide-net
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-underlay}
spec:
  protocol: IPv4
  cidrBlock: 10.151.0.0/24
  gateway: 10.151.0.1
  vlan: guide-untagged
  disableGatewayCheck: false
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-logical}
spec:
  protocol: IPv4
  cidrBlock: 10.151.1.0/24
  gateway: 10.151.1.1
  vlan: guide-vlan151
  logicalGateway: true
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-u2o}
spec:
  protocol: IPv4
  cidrBlock: 10.151.2.0/24
  gateway: 10.151.2.1
  vlan: guide-vlan152
  u2oInterconnection: true
  u2oInterconnectionIP: 10.151.2.9
