# Weir gives pods their addresses and carries their packets. Cilium serves Services and policies.
cni: {chainingMode: generic-veth, customConf: true, configMap: cilium-chain}
devices: ovn0 genev_sys_6081 eth0
kubeProxyReplacement: true
routingMode: native
enableIPv4Masquerade: false
enableIdentityMark: false
daemon: {enableSourceIPVerification: false}
ipam: {operator: {clusterPoolIPv4PodCIDRList: [100.65.0.0/16]}}
