# Kube-OVN's user guide: advance/nat-policy-rule.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: guide-nat-policy}
spec:
  cidrBlock: 10.153.0.0/24
  natOutgoing: true
  natOutgoingPolicyRules:
  - {action: forward, match: {srcIPs: "10.153.0.8/30,10.153.0.200"}}
  - {action: nat, match: {srcIPs: 10.153.0.64/26, dstIPs: "192.0.2.2,198.51.100.2"}}
