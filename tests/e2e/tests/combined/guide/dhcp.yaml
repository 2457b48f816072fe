# Kube-OVN's user guide: kubevirt/dhcp.
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: guide-dhcp}
spec: {}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-dhcp-net}
spec:
  cidrBlock: "10.154.0.0/24,fd00:154::b00/120"
  default: false
  disableGatewayCheck: true
  disableInterConnection: false
  excludeIps: [10.154.0.1, "fd00:154::b01"]
  gateway: 10.154.0.1,fd00:154::b01
  gatewayNode: ''
  gatewayType: distributed
  natOutgoing: false
  private: false
  protocol: Dual
  provider: ovn
  vpc: guide-dhcp
  enableDHCP: true
  dhcpV4Options: "lease_time=1800,router=10.154.0.1,server_id=10.154.255.1,server_mac=00:00:00:15:4A:C1"
  dhcpV6Options: "server_id=00:00:00:15:4A:C2"
  enableIPv6RA: true
  ipv6RAConfigs: "address_mode=dhcpv6_stateful,max_interval=40,min_interval=10,send_periodic=true"
