# The lab's image has none of the programs for these.
envoy: {enabled: false}
l7Proxy: false
hubble: {enabled: false}
healthChecking: false
sysctlfix: {enabled: false}
cgroup: {autoMount: {enabled: false}, hostRoot: /sys/fs/cgroup}

# The agent runs only on guests, and the operator on the fast node.
tolerations:
- {key: node.kubernetes.io/not-ready, operator: Exists}
- {key: node.cilium.io/agent-not-ready, operator: Exists}
operator:
  replicas: 1
  nodeSelector: {lab/central: "true"}
  tolerations: [{operator: Exists}]
