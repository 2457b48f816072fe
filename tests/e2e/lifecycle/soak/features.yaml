# What the soak test creates, edits and deletes. catalog.rs describes the format.
#
# Every server answers TCP on port 8000 with its label `app`, which is unique.

templates:
  container: &container
    name: server
    image: busybox:1.37
    env: [{name: APP, valueFrom: {fieldRef: {fieldPath: "metadata.labels['app']"}}}]
    command: [nc, -ll, -p, "8000", -e, echo, $(APP)]
  pod: &pod
    terminationGracePeriodSeconds: 1
    automountServiceAccountToken: false
    containers: [*container]
  n1: &n1 {<<: *pod, nodeSelector: {kubernetes.io/hostname: n1}, tolerations: [{operator: Exists}]}
  n2: &n2 {<<: *n1, nodeSelector: {kubernetes.io/hostname: n2}}
  n3: &n3 {<<: *n1, nodeSelector: {kubernetes.io/hostname: n3}}
  restricted: &restricted
    ovn.kubernetes.io/isolation: restricted
    pod-security.kubernetes.io/enforce: baseline
    tenant-class: standard
  open: &open {matchLabels: {kubernetes.io/metadata.name: open}}
  ports: &ports [{name: main, port: 80, targetPort: 8000}]
  allowAll: &allow-all
  - {policy: allow, priority: 10, ipVersion: ipv4, remoteType: address, remoteAddress: 0.0.0.0/0}
  - {policy: allow, priority: 10, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0"}
  allowServer: &allow-server
  - {policy: allow, priority: {oneOf: [10, 20]}, ipVersion: ipv4, remoteType: address, remoteAddress: 0.0.0.0/0, protocol: tcp, portRangeMin: 8000, portRangeMax: {oneOf: [8000, 8010]}}
  - {policy: allow, priority: 10, ipVersion: ipv6, remoteType: address, remoteAddress: "::/0", protocol: tcp, portRangeMin: 8000, portRangeMax: {oneOf: [8000, 8010]}}

features:

# The permanent features.

- name: the external network
  permanent: true
  objects:
  - kind: ProviderNetwork
    metadata: {name: uplink}
    spec:
      defaultInterface: eth2
      customInterfaces: {oneOf: [null, [{interface: eth2, nodes: [n2]}]]}
  - {kind: Vlan, metadata: {name: wan}, spec: {id: 200, provider: uplink}}
  - kind: Subnet
    metadata: {name: external}
    spec:
      vlan: wan
      provider: external.kube-system.ovn
      cidrBlock: 198.51.100.0/24,2001:db8:200::/64
      excludeIps: [198.51.100.1..198.51.100.9, "2001:db8:200::1..2001:db8:200::9", 198.51.100.100..198.51.100.149]
  - kind: NetworkAttachmentDefinition
    metadata: {name: external, namespace: kube-system}
    spec:
      config: |
        {"cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
         "provider": "external.kube-system.ovn"}

- name: the default network
  permanent: true
  objects:
  - {kind: Namespace, metadata: {name: open}}
  - {kind: Pod, metadata: {name: one, namespace: open}, spec: *n1}
  - {kind: Pod, metadata: {name: two, namespace: open}, spec: *n2}
  - {kind: Pod, metadata: {name: three, namespace: open}, spec: *n3}
  - {kind: Pod, metadata: {name: target, namespace: open}, spec: *n2}
  - kind: Pod
    metadata: {name: host, namespace: open}
    spec: {<<: *n3, hostNetwork: true}
  - kind: Service
    metadata: {name: two, namespace: open}
    spec:
      type: NodePort
      ipFamilyPolicy: RequireDualStack
      sessionAffinity: {oneOf: [None, ClientIP]}
      selector: {app: two}
      ports: [{port: 80, targetPort: 8000, nodePort: 30080}]
  paths:
  - {from: one, to: {pod: two}, answer: two}
  - {from: two, to: {pod: three}, answer: three}
  - {from: three, to: {pod: one}, answer: one}
  - {from: one, to: {clusterIP: open/two}, port: 80, answer: two}
  - {from: host, to: {clusterIP: open/two}, port: 80, answer: two}
  - {from: out, to: nodes, port: 30080, answer: two}
  - {from: one, to: out, answer: out}

- name: a namespace that denies by default
  permanent: true
  objects:
  - {kind: Namespace, metadata: {name: locked}}
  - kind: NetworkPolicy
    metadata: {name: only-the-server, namespace: locked}
    spec:
      podSelector: {}
      policyTypes: [Ingress, Egress]
      ingress:
      - from: [{namespaceSelector: {oneOf: [{}, *open]}}]
        ports: [{port: 8000, endPort: {oneOf: [null, 8010]}}]
      egress: {oneOf: [null, [{ports: [{port: 53, protocol: UDP}]}]]}
  - {kind: Pod, metadata: {name: guarded, namespace: locked}, spec: *n2}
  paths: [{from: one, to: {pod: guarded}, answer: guarded}]
  never: [[one, guarded], [two, guarded], [guarded, one], [guarded, two]]

- name: a private subnet
  permanent: true
  objects:
  - kind: Subnet
    metadata: {name: secluded}
    spec:
      cidrBlock: 10.206.1.0/24,fd00:206:1::/64
      private: true
      allowSubnets: {oneOf: [null, [10.206.2.0/24]]}
  - kind: Pod
    metadata: {name: secluded, namespace: open, annotations: {ovn.kubernetes.io/logical_switch: secluded}}
    spec: *n3
  never: [[one, secluded]]

- name: a cluster policy
  permanent: true
  objects:
  - kind: ClusterNetworkPolicy
    metadata: {name: three}
    spec:
      tier: Admin
      priority: {oneOf: [10, 11]}
      subject: {pods: {namespaceSelector: *open, podSelector: {matchLabels: {app: three}}}}
      ingress:
      - {name: udp, action: Deny, from: [{namespaces: {}}], protocols: [{udp: {destinationPort: {number: 9000}}}]}
  never: [[one, three]]

- name: a VPC with a security group
  permanent: true
  objects:
  - {kind: Namespace, metadata: {name: red}}
  - kind: Vpc
    metadata: {name: red}
    spec:
      namespaces: [red]
      extraExternalSubnets: [external]
      staticRoutes: [{cidr: 0.0.0.0/0, nextHopIP: 198.51.100.1}, {cidr: "::/0", nextHopIP: "2001:db8:200::1"}]
      policyRoutes: {oneOf: [null, [{priority: 10, action: drop, match: tcp.dst == 8001}]]}
  - kind: Subnet
    metadata: {name: red-net}
    spec: {vpc: red, cidrBlock: "10.220.0.0/24,fd00:10:220::/64", enableDHCP: {oneOf: [true, false]}}
  - {kind: SecurityGroup, metadata: {name: red}, spec: {ingressRules: *allow-server, egressRules: *allow-all}}
  - kind: Pod
    metadata: {name: red-client, namespace: red, annotations: {ovn.kubernetes.io/logical_switch: red-net}}
    spec: *n1
  - kind: Pod
    metadata:
      name: red-server
      namespace: red
      annotations:
        ovn.kubernetes.io/logical_switch: red-net
        ovn.kubernetes.io/security_groups: red
        ovn.kubernetes.io/ip_address: 10.220.0.200,fd00:10:220::200
    spec: *n3
  paths: [{from: red-client, to: {pod: red-server}, answer: red-server}]
  never: [[red-client, red-server], [red-client, one], [one, red-client]]

- name: a VPC with the same CIDR and an ACL
  permanent: true
  objects:
  - {kind: Namespace, metadata: {name: blue}}
  - kind: Vpc
    metadata: {name: blue}
    spec:
      namespaces: [blue]
      staticRoutes: [{cidr: 0.0.0.0/0, nextHopIP: 10.220.0.254}, {cidr: "::/0", nextHopIP: "fd00:10:220::254"}]
  - kind: Subnet
    metadata: {name: blue-net}
    spec:
      vpc: blue
      cidrBlock: 10.220.0.0/24,fd00:10:220::/64
      acls:
      - direction: to-lport
        priority: {oneOf: [1500, 1501]}
        action: drop
        match: udp.dst == 9000 && (ip4.dst == 10.220.0.200 || ip6.dst == fd00:10:220::200)
  - kind: Pod
    metadata: {name: blue-client, namespace: blue, annotations: {ovn.kubernetes.io/logical_switch: blue-net}}
    spec: *n1
  - kind: Pod
    metadata:
      name: blue-server
      namespace: blue
      annotations:
        ovn.kubernetes.io/logical_switch: blue-net
        ovn.kubernetes.io/ip_address: 10.220.0.200,fd00:10:220::200
    spec: *n2
  paths: [{from: blue-client, to: {pod: blue-server}, answer: blue-server}]
  never: [[blue-client, blue-server], [red-server, blue-client], [blue-server, red-client]]

- name: a class of tenants
  permanent: true
  objects:
  - {kind: Namespace, metadata: {name: alpha, labels: *restricted}}
  - {kind: Namespace, metadata: {name: beta, labels: *restricted}}
  - kind: TenantNetworkClass
    metadata: {name: standard}
    spec:
      namespaceSelector: {matchLabels: {tenant-class: standard}}
      allowedCIDRs: [10.200.0.0/14, "fd00:10:200::/48"]
      externalSubnet: external
      quota: {networks: {oneOf: [2, 3]}, addresses: 100, eips: 4}
      serviceLink:
        sharedServices: [open/two]
        exportTo: {namespaces: [open]}
  - kind: IPPool
    metadata: {name: tenants}
    spec:
      subnet: external
      ips: [198.51.100.200..198.51.100.219, "2001:db8:200::200..2001:db8:200::219"]
      loadBalancer: {modes: [router]}

- name: a routed class
  permanent: true
  objects:
  - {kind: Namespace, metadata: {name: east, labels: {<<: *restricted, tenant-class: routed}}}
  - {kind: Namespace, metadata: {name: west, labels: {<<: *restricted, tenant-class: routed}}}
  - kind: TenantNetworkClass
    metadata: {name: routed}
    spec:
      namespaceSelector: {matchLabels: {tenant-class: routed}}
      routed:
        cidrs: [{oneOf: [10.176.0.0/16, 10.176.0.0/14]}, "fd00:10:176::/64"]
        sharedServices: {oneOf: [[open/two], [open/two, default/kubernetes]]}
        clients: {namespaces: [open], hostNetwork: {oneOf: [true, false]}}
        natOutgoing: true
        privateCIDRs: [198.18.0.0/16, "fd00:198:18::/48"]
  - {kind: Pod, metadata: {name: east, namespace: east}, spec: *n1}
  paths:
  - {from: two, to: {pod: east}, answer: east}
  - {from: east, to: {clusterIP: open/two}, port: 80, answer: two}
  - {from: east, to: out, answer: out}
  never: [[east, one], [east, two], [east, host]]

- name: the account of the VPCs' DNS servers
  permanent: true
  objects:
  - {kind: ServiceAccount, metadata: {name: vpc-dns, namespace: kube-system}}
  - kind: ClusterRole
    metadata: {name: vpc-dns}
    rules:
    - {apiGroups: ["", discovery.k8s.io], resources: [services, pods, namespaces, endpointslices], verbs: [list, watch]}
  - kind: ClusterRoleBinding
    metadata: {name: vpc-dns}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: vpc-dns}
    subjects: [{kind: ServiceAccount, name: vpc-dns, namespace: kube-system}]

# The features that come and go.

- name: new pods under a policy
  objects:
  - kind: Deployment
    metadata: {name: newcomer, namespace: locked}
    spec:
      replicas: {oneOf: [1, 2, 3]}
      template:
        metadata: {annotations: {ovn.kubernetes.io/ingress_rate: {oneOf: [null, "10", "20"]}}}
        spec: *pod
  paths: [{from: one, to: {pod: newcomer}, answer: newcomer}]
  never: [[one, newcomer], [newcomer, one]]

- name: a routed tenant's application
  objects:
  - kind: Deployment
    metadata: {name: west, namespace: west}
    spec: {replicas: {oneOf: [1, 2]}, template: {spec: *pod}}
  - kind: Service
    metadata: {name: west, namespace: west}
    spec: {ipFamilyPolicy: RequireDualStack, selector: {app: west}, ports: *ports}
  - kind: NetworkPolicy
    metadata: {name: everything, namespace: west}
    spec: {podSelector: {}, ingress: [{}], egress: [{}]}
  paths:
  - {from: one, to: {clusterIP: west/west}, port: 80, answer: west}
  - {from: west, to: {clusterIP: west/west}, port: 80, answer: west}
  never: [[west, east], [east, west], [west, one]]

- name: a NetworkPolicy
  objects:
  - kind: NetworkPolicy
    metadata: {name: not-one, namespace: open}
    spec:
      podSelector: {matchLabels: {app: target}}
      ingress:
      - from:
        - podSelector:
            matchExpressions: [{key: app, operator: NotIn, values: {oneOf: [[one], [one, three]]}}]
  paths: [{from: one, to: {pod: target}, answer: target, closedBy: NetworkPolicy}]

- name: an AdminNetworkPolicy
  objects:
  - kind: AdminNetworkPolicy
    metadata: {name: not-two}
    spec:
      priority: {oneOf: [20, 21]}
      subject: {pods: {namespaceSelector: *open, podSelector: {matchLabels: {app: target}}}}
      ingress:
      - {name: two, action: Deny, from: [{pods: {namespaceSelector: *open, podSelector: {matchLabels: {app: two}}}}]}
  paths: [{from: two, to: {pod: target}, answer: target, closedBy: AdminNetworkPolicy}]

- name: a BaselineAdminNetworkPolicy
  objects:
  - kind: BaselineAdminNetworkPolicy
    metadata: {name: default}
    spec:
      subject: {pods: {namespaceSelector: *open, podSelector: {matchLabels: {app: target}}}}
      egress: [{name: {oneOf: [first, second]}, action: Deny, to: [{namespaces: *open}]}]
  paths: [{from: target, to: {pod: one}, answer: one, closedBy: BaselineAdminNetworkPolicy}]

- name: a policy with domain names
  objects:
  - kind: ClusterNetworkPolicy
    metadata: {name: names}
    spec:
      tier: Admin
      priority: 30
      subject: {pods: {namespaceSelector: *open, podSelector: {matchLabels: {app: three}}}}
      egress:
      - name: names
        action: Accept
        to: [{domainNames: {oneOf: [[two.open.svc.cluster.local], ["*.open.svc.cluster.local"]]}}]

- name: a HostFirewall
  objects:
  - kind: HostFirewall
    metadata: {name: nodes}
    spec: {ingress: [{ports: [{port: {oneOf: [9100, 9101]}}]}]}
  paths: [{from: out, to: {pod: host}, answer: host, closedBy: HostFirewall}]

- name: a subnet with pools and reservations
  objects:
  - kind: Subnet
    metadata: {name: databases}
    spec:
      oneOf:
      - &databases {cidrBlock: "10.206.2.0/24,fd00:206:2::/64", natOutgoing: true, gatewayType: distributed}
      - {<<: *databases, gatewayType: centralized, gatewayNode: "n1,n2", enableEcmp: {oneOf: [true, false]}}
  - kind: IPPool
    metadata: {name: databases}
    spec: {subnet: databases, ips: [{oneOf: [10.206.2.32/28, 10.206.2.32/27]}, "fd00:206:2::20/124"]}
  - {kind: Vip, metadata: {name: virtual}, spec: {subnet: databases}}
  - {kind: IP, metadata: {name: printer}, spec: {subnet: databases, ipAddress: "10.206.2.200,fd00:206:2::200"}}
  - kind: StatefulSet
    metadata: {name: database, namespace: open}
    spec:
      replicas: {oneOf: [1, 2]}
      template:
        metadata: {annotations: {ovn.kubernetes.io/logical_switch: databases, ovn.kubernetes.io/ip_pool: databases}}
        spec: *pod
  paths:
  - {from: one, to: {pod: database}, answer: database}
  - {from: database, to: out, answer: out}

- name: an underlay subnet
  objects:
  - {kind: Vlan, metadata: {name: lan}, spec: {id: 100, provider: uplink}}
  - kind: Subnet
    metadata: {name: lan}
    spec:
      vlan: lan
      cidrBlock: 192.0.2.0/24,2001:db8:100::/64
      excludeIps: [192.0.2.1..192.0.2.9, "2001:db8:100::1..2001:db8:100::9"]
      u2oInterconnection: {oneOf: [true, false]}
  - kind: Deployment
    metadata: {name: physical, namespace: open}
    spec: {template: {metadata: {annotations: {ovn.kubernetes.io/logical_switch: lan}}, spec: *pod}}
  paths: [{from: vlan100, to: {pod: physical}, answer: physical}]

- name: a LoadBalancer Service and an EgressIP
  objects:
  - kind: Subnet
    metadata: {name: nodes}
    spec: {provider: load-balancers.kube-system, cidrBlock: "@NODE_CIDRS@"}
  - kind: IPPool
    metadata: {name: nodes}
    spec: {subnet: nodes, ips: ["@FREE_IPV4@", "@FREE_IPV6@"], loadBalancer: {modes: [layer2]}}
  - kind: Service
    metadata: {name: three, namespace: open}
    spec:
      type: LoadBalancer
      ipFamilyPolicy: RequireDualStack
      externalTrafficPolicy: {oneOf: [Cluster, Local]}
      selector: {app: three}
      ports: *ports
  - {kind: IPPool, metadata: {name: egress}, spec: {subnet: nodes, ips: ["@EGRESS_IPV4@", "@EGRESS_IPV6@"]}}
  - kind: EgressIP
    metadata: {name: payer}
    spec:
      pool: egress
      namespaceSelector: *open
      podSelector: {matchLabels: {app: payer}}
      nodeSelector: {oneOf: [null, {matchLabels: {kubernetes.io/hostname: n2}}]}
  - {kind: Deployment, metadata: {name: payer, namespace: open}, spec: {template: {spec: *pod}}}
  paths:
  - {from: out, to: {loadBalancer: open/three}, port: 80, answer: three}
  - {from: payer, to: out, answer: out}

- name: peered VPCs
  objects:
  - kind: Vpc
    metadata: {name: left}
    spec:
      vpcPeerings: [{remoteVpc: right, localConnectIP: "10.206.99.1/30,fd00:206:99::1/126"}]
      staticRoutes:
      - {cidr: {oneOf: [0.0.0.0/0, 10.206.11.0/24]}, nextHopIP: 10.206.99.2}
      - {cidr: "::/0", nextHopIP: "fd00:206:99::2"}
  - kind: Vpc
    metadata: {name: right}
    spec:
      vpcPeerings: [{remoteVpc: left, localConnectIP: "10.206.99.2/30,fd00:206:99::2/126"}]
      staticRoutes: [{cidr: 0.0.0.0/0, nextHopIP: 10.206.99.1}, {cidr: "::/0", nextHopIP: "fd00:206:99::1"}]
  - {kind: Subnet, metadata: {name: left-net}, spec: {vpc: left, cidrBlock: "10.206.10.0/24,fd00:206:10::/64"}}
  - {kind: Subnet, metadata: {name: right-net}, spec: {vpc: right, cidrBlock: "10.206.11.0/24,fd00:206:11::/64"}}
  - kind: Deployment
    metadata: {name: left, namespace: open}
    spec: {template: {metadata: {annotations: {ovn.kubernetes.io/logical_switch: left-net}}, spec: *pod}}
  - {kind: SecurityGroup, metadata: {name: right}, spec: {ingressRules: *allow-server}}
  - kind: Deployment
    metadata: {name: right, namespace: open}
    spec:
      template:
        metadata: {annotations: {ovn.kubernetes.io/logical_switch: right-net, ovn.kubernetes.io/security_groups: right}}
        spec: *pod
  paths: [{from: left, to: {pod: right}, answer: right}]
  never: [[left, right], [one, left]]

- name: a floating IP
  objects:
  - {kind: OvnEip, metadata: {name: floating}, spec: {externalSubnet: external, v4Ip: 198.51.100.101, v6Ip: "2001:db8:200::101"}}
  - {kind: OvnFip, metadata: {name: floating}, spec: {ovnEip: floating, ipName: red-server.red}}
  paths: [{from: out, to: {addresses: [198.51.100.101, "2001:db8:200::101"]}, answer: red-server, openedBy: OvnFip}]

- name: NAT on a router
  objects:
  - {kind: OvnEip, metadata: {name: shared}, spec: {externalSubnet: external, v4Ip: 198.51.100.102, v6Ip: "2001:db8:200::102"}}
  - {kind: OvnSnatRule, metadata: {name: red}, spec: {ovnEip: shared, vpcSubnet: red-net}}
  - kind: OvnDnatRule
    metadata: {name: red}
    spec:
      ovnEip: shared
      protocol: tcp
      externalPort: "80"
      internalPort: "8000"
      ipName: {oneOf: [red-client.red, red-server.red]}
  paths:
  - {from: red-client, to: out, answer: out, openedBy: OvnSnatRule}
  - {from: out, to: {addresses: [198.51.100.102, "2001:db8:200::102"]}, port: 80, answer: red-, openedBy: OvnDnatRule}

- name: load balancer rules
  objects:
  - {kind: OvnEip, metadata: {name: balanced}, spec: {externalSubnet: external, v4Ip: 198.51.100.103, v6Ip: "2001:db8:200::103"}}
  - kind: RouterLBRule
    metadata: {name: red}
    spec: {ovnEip: balanced, vpc: red, namespace: red, selector: [{oneOf: ["app:red-client", "app:red-server"]}], ports: *ports}
  - kind: SwitchLBRule
    metadata: {name: blue}
    spec: {vip: "10.221.0.1,fd00:10:221::1", namespace: blue, selector: [{oneOf: ["app:blue-client", "app:blue-server"]}], ports: *ports}
  paths:
  - {from: out, to: {addresses: [198.51.100.103, "2001:db8:200::103"]}, port: 80, answer: red-, openedBy: RouterLBRule}
  - {from: blue-client, to: {addresses: [10.221.0.1, "fd00:10:221::1"]}, port: 80, answer: blue-, openedBy: SwitchLBRule}

- name: a NAT gateway
  objects:
  - kind: VpcNatGateway
    metadata: {name: blue}
    spec: {vpc: blue, subnet: blue-net, lanIp: "10.220.0.254,fd00:10:220::254", externalSubnets: [external]}
  - kind: IptablesEIP
    metadata: {name: shared}
    spec: {natGwDp: blue, externalSubnet: external, v4ip: 198.51.100.110, v6ip: "2001:db8:200::110"}
  - {kind: IptablesSnatRule, metadata: {name: blue}, spec: {eip: shared, internalCIDR: "10.220.0.0/24,fd00:10:220::/64"}}
  - kind: IptablesDnatRule
    metadata: {name: blue}
    spec: {eip: shared, protocol: tcp, externalPort: "80", internalIp: "10.220.0.200,fd00:10:220::200", internalPort: "8000"}
  - kind: QoSPolicy
    metadata: {name: limited}
    spec: {bindingType: EIP, bandwidthLimitRules: [{name: in, direction: ingress, rateMax: {oneOf: ["10", "20"]}}]}
  - kind: IptablesEIP
    metadata: {name: floating}
    spec: {natGwDp: blue, externalSubnet: external, v4ip: 198.51.100.111, v6ip: "2001:db8:200::111", qosPolicy: {oneOf: [null, limited]}}
  - {kind: IptablesFIPRule, metadata: {name: blue}, spec: {eip: floating, internalIp: "10.220.0.200,fd00:10:220::200"}}
  paths:
  - {from: blue-client, to: out, answer: out, openedBy: IptablesSnatRule}
  - {from: out, to: {addresses: [198.51.100.110, "2001:db8:200::110"]}, port: 80, answer: blue-server, openedBy: IptablesDnatRule}
  - {from: out, to: {addresses: [198.51.100.111, "2001:db8:200::111"]}, answer: blue-server, openedBy: IptablesFIPRule}

- name: an egress gateway
  objects:
  - kind: VpcEgressGateway
    metadata: {name: red, namespace: kube-system}
    spec:
      vpc: red
      replicas: {oneOf: [1, 2]}
      internalSubnet: red-net
      externalSubnet: external
      selectors: [{podSelector: {matchLabels: {app: red-egress}}}]
      bfd: {enabled: {oneOf: [true, false]}}
      observability: {oneOf: [null, {conntrack: {metrics: {enabled: true}}}]}
  - kind: Deployment
    metadata: {name: red-egress, namespace: red}
    spec: {template: {metadata: {annotations: {ovn.kubernetes.io/logical_switch: red-net}}, spec: *pod}}
  paths: [{from: red-egress, to: out, answer: out}]

- name: BGP settings
  objects:
  - kind: BgpConf
    metadata: {name: nodes}
    spec:
      localASN: {oneOf: [65010, 65011]}
      peerASN: 65001
      neighbours: [192.0.2.2]
      access: {nodeSelector: {matchLabels: {ovn.kubernetes.io/bgp: "true"}}}
  - kind: EvpnConf
    metadata: {name: red}
    spec: {vni: {oneOf: [1016, 1017]}, routeTargets: ["65001:1016"], access: {vpcs: [red]}}

- name: DNS in a VPC
  objects:
  - kind: ConfigMap
    metadata: {name: vpc-dns-config, namespace: kube-system}
    data: {coredns-vip: 10.96.0.10, nad-provider: vpc-dns.kube-system.ovn}
  - kind: ConfigMap
    metadata: {name: vpc-dns-corefile, namespace: kube-system}
    data:
      Corefile: |
        .:53 {
            kubernetes cluster.local
        }
  - {kind: Subnet, metadata: {name: vpc-dns}, spec: {provider: vpc-dns.kube-system.ovn, cidrBlock: 10.219.0.0/24, natOutgoing: true}}
  - kind: NetworkAttachmentDefinition
    metadata: {name: vpc-dns, namespace: kube-system}
    spec:
      config: |
        {"cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
         "provider": "vpc-dns.kube-system.ovn"}
  - {kind: VpcDns, metadata: {name: red}, spec: {vpc: red, subnet: red-net, replicas: {oneOf: [1, 2]}}}

- name: a tenant with a LoadBalancer Service
  objects:
  - kind: TenantNetwork
    metadata: {name: main, namespace: alpha}
    spec: {cidr: "10.200.0.0/24,fd00:10:200::/112", natOutgoing: true}
  - kind: Service
    metadata: {name: alpha, namespace: alpha}
    spec: {type: LoadBalancer, ipFamilyPolicy: RequireDualStack, selector: {app: alpha}, ports: *ports}
  - kind: Deployment
    metadata: {name: alpha, namespace: alpha}
    spec:
      replicas: {oneOf: [1, 2]}
      template: {spec: {<<: *pod, containers: [{<<: *container, readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 3}}]}}
  paths:
  - {from: out, to: {loadBalancer: alpha/alpha}, port: 80, answer: alpha}
  - {from: alpha, to: out, answer: out}
  - {from: alpha, to: {clusterIP: open/two}, port: 80, answer: two}
  never: [[alpha, two], [one, alpha], [alpha, beta]]

- name: a tenant with the same CIDR and an exported Service
  objects:
  - kind: TenantNetwork
    metadata: {name: main, namespace: beta}
    spec: {cidr: "10.200.0.0/24,fd00:10:200::/112", natOutgoing: {oneOf: [true, false]}, exportedServices: [beta]}
  - kind: Service
    metadata: {name: beta, namespace: beta}
    spec: {ipFamilyPolicy: RequireDualStack, selector: {app: beta}, ports: *ports}
  - {kind: Deployment, metadata: {name: beta, namespace: beta}, spec: {replicas: {oneOf: [1, 2]}, template: {spec: *pod}}}
  paths: [{from: one, to: {clusterIP: beta/beta}, port: 80, answer: beta}]
  never: [[one, beta], [beta, alpha]]
