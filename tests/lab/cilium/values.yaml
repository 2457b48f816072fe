# Weir gives pods their addresses and carries their packets. Cilium serves Services and policies.
cni: {chainingMode: generic-veth, customConf: true, configMap: cilium-chain}
devices: ovn0 genev_sys_6081 eth0
kubeProxyReplacement: true
routingMode: native
enableIPv4Masquerade: false
enableIdentityMark: false
daemon: {enableSourceIPVerification: false}
ipam: {operator: {clusterPoolIPv4PodCIDRList: [100.65.0.0/16]}}

# The lab's image has none of the programs for these.
envoy: {enabled: false}
l7Proxy: false
hubble: {enabled: false}
healthChecking: false
sysctlfix: {enabled: false}
cgroup: {autoMount: {enabled: false}, hostRoot: /sys/fs/cgroup}

# The agent runs only on guests, and the operator on the fast node.
tolerations: [{key: node.kubernetes.io/not-ready, operator: Exists}]
operator:
  replicas: 1
  nodeSelector: {lab/central: "true"}
  tolerations: [{operator: Exists}]
