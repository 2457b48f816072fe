# Only ovn.members, or ovn.external, is required. Everything is installed in the release's namespace.

image:
  repository: docker.io/weir/weir
  # Leave it empty if the repository already ends in a tag or digest.
  tag: v0.5.0
  pullPolicy: IfNotPresent
  # Names of Secrets in the release's namespace. A gateway in another namespace needs copies of them there.
  pullSecrets: []

# The API server's address for Weir's pods, so that they do not depend on kube-proxy. Its certificate
# must name the host. An empty host selects the `kubernetes` Service.
apiServer:
  # An IP address or a host name, without `https://` or a port.
  host: ""
  port: 6443

# Log filter of the controller, the node agent and weir-central, such as `info,controller::kube=debug`.
logLevel: info
# Log format of the controller and the node agent: text or json. Empty is text.
logFormat: ""

ovn:
  # IP addresses of the nodes that run the databases, which must have nodeLabel:
  # 1, 3 or 5 of one family. An IPv4 and an IPv6 address together stand for one node.
  members: []
  # The label that exactly those nodes have. Its value may be empty.
  nodeLabel: {key: kube-ovn/role, value: master}
  # Run Raft even with one member, for tools that ask the servers for their cluster status.
  alwaysRaft: false
  # Raft election timer in milliseconds.
  electionTimer: 3000
  northdThreads: 1
  # Let the image's ovn-northd skip the rows that a change does not affect, and add tenants without a recompute.
  northdShortcuts: true
  # Namespaces whose pods may connect to the databases, such as OpenStack's. Those pods control the whole network.
  clientNamespaces: []
  # Relays of the southbound database on each member, up to 8. They serve the nodes, on ports 6649 and up.
  # There is always at least one.
  relays: 0
  # Keep the databases in this PersistentVolumeClaim. One pod then serves them, on any of the members.
  volume:
    claimName: ""
  # Use databases and an ovn-northd that run elsewhere, instead of members.
  external:
    # IP addresses or host names.
    hosts: []
    nbPort: 6641
    sbPort: 6642

interconnection:
  # Deployment ovn-ic-server: the databases that interconnected clusters share. Enable it in one of them.
  server:
    enabled: false
    # Require mutual TLS, with the Secret ovn-ic-tls. Peers that run Kube-OVN may lack it.
    tls: true
  # Deployment weir-global-services: ServiceExports and ServiceImports. Enable it in each cluster.
  globalServices:
    enabled: false
    # A peer's endpoints are withdrawn after its API server has failed for this long.
    peerTimeoutSeconds: 60

# Mutual TLS on the database and Raft ports.
tls:
  # Only for ovn.external, whose servers may lack it. Weir's own databases always use it.
  enabled: true
  # ovn-central generates this Secret if it is missing, and never changes it.
  secretName: kube-ovn-tls
  # The Secret's keys. With cert-manager they are ca.crt, tls.crt and tls.key.
  keys:
    ca: cacert
    cert: cert
    key: key

networking:
  # ipv4, ipv6 or dual. Selects the default of each CIDR that is left empty.
  family: ipv4
  # Dual-stack values are written `V4,V6`.
  # The default subnet: 10.16.0.0/16, fd00:10:16::/112.
  podCIDR: ""
  # Defaults to the first address of podCIDR.
  podGateway: ""
  # Addresses and ranges (`A..B` or `A-B`) of podCIDR that pods do not get.
  excludeIPs: []
  # The subnet that connects nodes to pods: 100.64.0.0/16, fd00:100:64::/112.
  joinCIDR: ""
  # As configured on the API server: 10.96.0.0/12, fd00:10:96::/112.
  serviceCIDR: ""
  # overlay: pods of the default subnet are reached through tunnels.
  # underlay: they are on a VLAN of the physical network, which podCIDR and podGateway must describe.
  mode: overlay
  underlay:
    # The nodes' NIC on the physical network. Required in underlay mode.
    interface: ""
    # 0 is untagged.
    vlanID: 0
    # Names of the ProviderNetwork and Vlan objects.
    providerName: provider
    vlanName: ovn-vlan
  # geneve or vxlan. stt needs your own image, with OVN 25.03 and Open vSwitch 3.5 or older.
  tunnelType: geneve
  # Experimental: one tunnel port for all peers, which speeds up pod starts among many nodes. Needs OVN 26.03.
  flowBasedTunnels: false
  # The interface that carries tunnels: a name, or comma-separated regular expressions.
  # Defaults to the one with the node's address.
  tunnelInterface: ""
  # Pod MTU; 0 derives it from the tunnel interface.
  mtu: 0
  # system is the kernel's openvswitch module, netdev the userspace datapath.
  datapath: system
  # With netdev, the agent moves the tunnel interface into this bridge.
  tunnelBridge: br-phy
  # Leave pods' default interface to another plugin, and serve only the interfaces that Multus asks for.
  # podCIDR and joinCIDR must then lie outside that plugin's ranges.
  secondary: false
  # The pod ranges of the plugin from which the cluster is switching; `weir migrate-cni` sets and clears them.
  # Meanwhile, Weir serves new pods only on nodes with the label ovn.kubernetes.io/migrated=true.
  previousPodCIDRs: []

# Encrypt the tunnels between nodes. Needs the kernel datapath, and geneve or vxlan.
ipsec:
  enabled: false
  # Wrap ESP in UDP port 4500, for networks that filter ESP.
  forceUDP: false

# Paths on the nodes. Talos needs ovnData=/var/lib/ovn and ovsData=/var/lib/openvswitch.
hostPaths:
  # The OVN databases and the node's OVS database. Both must survive a reboot.
  ovnData: /etc/origin/ovn
  ovsData: /etc/origin/openvswitch
  # Sockets and runtime state. A reboot must empty them.
  ovnRun: /run/ovn
  ovsRun: /run/openvswitch
  agentRun: /run/kube-ovn
  # These must match the container runtime and the kubelet.
  cniBin: /opt/cni/bin
  cniConf: /etc/cni/net.d
  netns: /run/netns
  kubelet: /var/lib/kubelet
  xtablesLock: /run/xtables.lock
  # Kernel modules, and the D-Bus socket of NetworkManager. An empty path is not mounted.
  modules: /lib/modules
  dbus: /run/dbus

# Below, extraEnv holds Kubernetes EnvVar objects, and extraArgs command-line flags.

# Deployment ovn-central: the databases and ovn-northd, one replica per member.
central:
  resources:
    requests: {cpu: 100m, memory: 100Mi}
  tolerations:
    - {effect: NoSchedule, operator: Exists}
    - {effect: NoExecute, operator: Exists}
    - {key: CriticalAddonsOnly, operator: Exists}
  extraEnv: []

# DaemonSet ovs-ovn: Open vSwitch and ovn-controller.
ovs:
  resources:
    requests: {cpu: 200m, memory: 200Mi}
  tolerations:
    - {operator: Exists}
  extraEnv: []

# DaemonSet ovs-ovn-dpdk, which replaces ovs-ovn on the nodes with the label ovn.kubernetes.io/ovs_dp_type=userspace.
dpdk:
  enabled: false
  # Empty selects Weir's image with -dpdk after its tag.
  image: ""
  # KEY=VALUE entries of Open vSwitch's other_config. A node's config.cfg overrides them.
  config:
    - dpdk-socket-mem=1024
  # The nodes' directory with config.cfg and ovs-dpdk-config.
  configPath: /opt/ovs-config
  # Mounts the huge pages that `resources` asks for.
  hugepages: true
  # null asks for one CPU, 500 MiB of memory, and 1 GiB in pages of 2 MiB.
  resources: null

# Deployment kube-ovn-controller.
controller:
  # For these four, null selects the controller's default and 0 means no limit.
  # Estimated OpenFlow flows per object, and per namespace.
  flowBudget: null
  namespaceFlowBudget: null
  namespaceChangeRate: null
  # A lower budget for restricted namespaces, which bounds how long one of them can occupy a node. null is 8,000.
  tenantFlowBudget: null
  # Conntrack entries per pod.
  podConntrackLimit: null
  # Packets per second sent to ovn-controller.
  controlPlaneRate: null
  # One leads and the others stand by. Defaults to the number of database members.
  # They run on the members, unless there are more of them: root on a controller's node controls the network.
  replicas: null
  resources:
    requests: {cpu: 100m, memory: 100Mi}
  tolerations:
    - {effect: NoSchedule, operator: Exists}
    - {key: CriticalAddonsOnly, operator: Exists}
    - {key: node-role.kubernetes.io/etcd, operator: Exists}
    - {key: node.kubernetes.io/not-ready, effect: NoExecute, operator: Exists, tolerationSeconds: 120}
    # Matches no taint, but replaces the API server's default. So the pod is never placed on a dead node.
    # A running controller that finds this entry adds a toleration of 60 s to its own pod.
    - {key: node.kubernetes.io/unreachable, effect: NoExecute, value: never}
  extraArgs: []
  extraEnv: []

# DaemonSet kube-ovn-cni: the node agent.
agent:
  # Serve NodePorts, LoadBalancers and the nodes' own clients, so that kube-proxy is not needed. Needs apiServer.host.
  kubeProxyReplacement: false
  # The DNS servers that pods use, for tenants and for policies with domain names. Empty selects the Service labelled k8s-app=kube-dns.
  clusterDNS: []
  # The least time in seconds for which such a policy allows an address, for clients that cache beyond the TTL.
  domainMinTTL: 0
  # The name of Weir's file in hostPaths.cniConf; 01-kube-ovn.conflist if empty. The runtime uses the first by name.
  cniConfName: ""
  # The content of that file.
  cniChain:
    # Its name and cniVersion; kube-ovn and 0.3.1 if empty.
    name: ""
    version: ""
    # The plugins that run after Weir. If empty, that is {type: portmap, capabilities: {portMappings: true}},
    # which serves host ports; list it yourself beside others.
    plugins: []
  resources:
    requests: {cpu: 100m, memory: 100Mi}
  tolerations:
    - {operator: Exists}
  extraArgs: []
  extraEnv: []

# DaemonSet kube-ovn-speaker: announces routes by BGP from the nodes labelled ovn.kubernetes.io/bgp=true.
speaker:
  enabled: false
  # Such as --cluster-as=65000, --neighbor-as=65001, --neighbor-address=192.0.2.1 and --graceful-restart.
  # BgpConfs can name the neighbors instead, for each rack.
  args: []
  # A Secret whose key `password` holds the sessions' TCP MD5 password.
  passwordSecret: ""
  # The Secrets that BgpConfs for nodes name in passwordSecretRef. The speakers can read no others.
  peerSecrets: []
  resources:
    requests: {cpu: 10m, memory: 60Mi}
  tolerations:
    - {operator: Exists}

# Networks that tenants create, within the limits of a TenantNetworkClass.
tenantNetworks:
  # Add a NetworkPolicy that admits queries to their DNS servers. Set it if other policies isolate the release's
  # namespace, as those of RKE2's CIS profile do.
  dnsPolicy: false

# Records of allowed and denied connections, for `weir flows` and audit mode.
flows:
  enabled: false
  # Run the Deployment weir-flow-log, which prints all records as JSON lines for your log collector.
  log: false
  # The share of allowed connections that are recorded. Denied ones always are.
  samplePercent: 100
  # IPFIX collectors that get them too, as IP:PORT.
  collectors: []

# The admission webhook, which refuses bad objects and keeps pods on the nodes that have their networks.
webhook:
  # Turn it off only if the API server can reach neither the nodes nor a Service.
  enabled: true
  # The API server must reach this port on the controllers' nodes.
  port: 10662

hooks:
  # Run `weir upgrade` with every upgrade and rollback, which restarts Open vSwitch node by node if ovs-ovn changed.
  upgrade: true
  # The changes to a running cluster's traffic that you accept, as the check before an upgrade names them.
  allow: []
  # How many nodes `weir upgrade` restarts at a time.
  parallel: 1
  # Make Helm wait until it has finished.
  wait: false
  # Run `weir uninstall` when the release is uninstalled, which restores the nodes unless the release had failed.
  uninstall: true

monitoring:
  # Run kube-ovn-pinger on every node, and kube-ovn-monitor beside the databases.
  enabled: false
  # Such as --external-address=192.0.2.1, --external-dns=example.org or --max-peers=20.
  pingerArgs: []
  resources:
    requests: {cpu: 10m, memory: 30Mi}
  # Create a ServiceMonitor, a PodMonitor and a PrometheusRule with these labels. Needs the Prometheus Operator's CRDs.
  prometheusOperator: false
  labels: {}
  # A Secret whose key `token` the ServiceMonitor sends over TLS. With restricted namespaces, only a token that may get
  # the URL /metrics sees the names of pods and subnets.
  tokenSecret: ""
  # Create a ConfigMap with the dashboard, for Grafana's sidecar.
  dashboard: false
