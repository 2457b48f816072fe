# Kube-OVN's user guide: vpc/vpc-qos.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-qos}
spec: {}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-qos-net}
spec:
  vpc: guide-qos
  cidrBlock: 10.155.1.0/24
---
apiVersion: kubeovn.io/v1
kind: QoSPolicy
metadata: {name: guide-eip}
spec:
  shared: false
  bindingType: EIP
  bandwidthLimitRules:
  - {name: eip-ingress, rateMax: "4", burstMax: "4", priority: 1, direction: ingress}
  - {name: eip-egress, rateMax: "4", burstMax: "4", priority: 1, direction: egress}
---
apiVersion: kubeovn.io/v1
kind: QoSPolicy
metadata: {name: guide-gateway}
spec:
  shared: true
  bindingType: NATGW
  bandwidthLimitRules:
  - {name: all-ingress, interface: net1, rateMax: "12", burstMax: "12", priority: 3, direction: ingress}
  - {name: all-egress, interface: net1, rateMax: "12", burstMax: "12", priority: 3, direction: egress}
  - {name: host-ingress, interface: net1, rateMax: "8", burstMax: "8", priority: 2, direction: ingress, matchType: ip, matchValue: src 10.159.0.2/32}
  - {name: host-egress, interface: net1, rateMax: "8", burstMax: "8", priority: 2, direction: egress, matchType: ip, matchValue: dst 10.159.0.2/32}
---
apiVersion: kubeovn.io/v1
kind: VpcNatGateway
metadata: {name: guide-qos}
spec:
  vpc: guide-qos
  subnet: guide-qos-net
  lanIp: 10.155.1.200
  qosPolicy: guide-gateway
  selector: ["kubernetes.io/hostname: n2", "kubernetes.io/os: linux"]
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata: {name: guide-qos}
spec:
  natGwDp: guide-qos
  qosPolicy: guide-eip
