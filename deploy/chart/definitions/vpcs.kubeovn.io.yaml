# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: vpcs.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: Vpc
    listKind: VpcList
    plural: vpcs
    shortNames:
    - vpc
    singular: vpc
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.enableExternal
      name: EnableExternal
      type: boolean
    - jsonPath: .status.enableBfd
      name: EnableBfd
      type: boolean
    - jsonPath: .status.standby
      name: Standby
      type: boolean
    - jsonPath: .status.subnets
      name: Subnets
      type: string
    - jsonPath: .status.extraExternalSubnets
      name: ExtraExternalSubnets
      type: string
    - jsonPath: .spec.namespaces
      name: Namespaces
      type: string
    - jsonPath: .status.defaultLogicalSwitch
      name: DefaultSubnet
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              access:
                description: Cluster-wide access settings. They have an effect only on the default VPC.
                properties:
                  vpcNamespaces:
                    description: 'What happens to a pod whose VPC does not list its namespace: enforce refuses it, warn reports it.'
                    maxLength: 24
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be one of: enforce, warn'
                      rule: self.matches(r'^\s*((?i)enforce|warn)[\s,]*$')
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are vpcNamespaces
                  rule: 'size(dyn(self)) == (has(self.vpcNamespaces) ? 1 : 0)'
              bfdPort:
                description: Kube-OVN's router port for BFD. A gateway's bfd works without it.
                properties:
                  enabled:
                    default: false
                    description: Create the port.
                    type: boolean
                  ip:
                    description: One address per family, comma separated.
                    type: string
                  nodeSelector:
                    description: Nodes that may host the port; at most three without.
                    properties:
                      matchExpressions:
                        items:
                          properties:
                            key:
                              type: string
                            operator:
                              type: string
                            values:
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        type: object
                    type: object
                type: object
                x-kubernetes-validations:
                - message: An enabled BFD port needs an ip.
                  rule: self.enabled == false || (has(self.ip) && self.ip != '')
              defaultSubnet:
                description: Subnet annotated first on the VPC's namespaces.
                type: string
              enableBfd:
                description: Watch the external gateway nodes with BFD.
                type: boolean
              enableExternal:
                description: Connect to the default external subnet.
                type: boolean
              exportedServices:
                description: The VPC's Services that the clients in serviceLink.exportTo may reach, each as NAMESPACE/NAME or NAMESPACE/*.
                items:
                  type: string
                maxItems: 8192
                type: array
              externalBandwidth:
                description: Limits the traffic of the VPC's router on each external network.
                properties:
                  egress:
                    description: Mbit/s to the external network; unlimited by default.
                    format: int32
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  ingress:
                    description: Mbit/s from the external network; unlimited by default.
                    format: int32
                    maximum: 1000000
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are egress, ingress
                  rule: 'size(dyn(self)) == (has(self.egress) ? 1 : 0) + (has(self.ingress) ? 1 : 0)'
              extraExternalSubnets:
                description: External subnets to connect to.
                items:
                  type: string
                type: array
              namespaces:
                description: Namespaces that may use the VPC.
                items:
                  type: string
                type: array
              policyRoutes:
                description: Router policies, which apply after the routes.
                items:
                  properties:
                    action:
                      description: allow, drop or reroute.
                      type: string
                    match:
                      description: OVN match expression.
                      type: string
                    nextHopIP:
                      description: Next hops of reroute, comma separated.
                      type: string
                    priority:
                      description: The highest matching priority decides. Use 2 or more.
                      maximum: 32767
                      minimum: 0
                      type: integer
                  type: object
                type: array
              serviceLink:
                description: Connects a custom VPC to Services and clients of the default VPC.
                properties:
                  blockedCIDRs:
                    description: Further destinations that natOutgoing does not reach, such as your internal networks.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  dns:
                    description: The DNS server. A Vpc has one if this is set, even to {}. A TenantNetwork has one unless its dns is false.
                    properties:
                      addresses:
                        description: The nameservers in the pods' resolv.conf; the ClusterIPs of kube-system/kube-dns by default.
                        items:
                          type: string
                        maxItems: 4
                        type: array
                      clusterDomain:
                        description: The cluster's domain; cluster.local by default.
                        type: string
                      image:
                        description: The image of CoreDNS; that of the Deployment kube-system/coredns by default.
                        type: string
                      outsideNames:
                        description: Whether it resolves names outside the cluster; true by default.
                        type: boolean
                      replicas:
                        description: The number of its pods; 1 by default.
                        format: int32
                        maximum: 16
                        minimum: 1
                        type: integer
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: has an unknown field; the known fields are addresses, clusterDomain, image, outsideNames, replicas
                      rule: 'size(dyn(self)) == (has(self.addresses) ? 1 : 0) + (has(self.clusterDomain) ? 1 : 0) + (has(self.image) ? 1 : 0) + (has(self.outsideNames) ? 1 : 0) + (has(self.replicas) ? 1 : 0)'
                  exportTo:
                    description: The clients in the default VPC that may reach exported Services; none by default.
                    properties:
                      cidrs:
                        description: Other hosts that have a route to the default VPC, such as a control plane outside the nodes.
                        items:
                          type: string
                        maxItems: 16
                        type: array
                      hostNetwork:
                        description: All processes on the nodes' own network. That includes the API server when it calls a webhook.
                        type: boolean
                      namespaces:
                        description: Namespaces, such as those of the Ingress controller and of Prometheus.
                        items:
                          type: string
                        maxItems: 16
                        type: array
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: has an unknown field; the known fields are cidrs, hostNetwork, namespaces
                      rule: 'size(dyn(self)) == (has(self.cidrs) ? 1 : 0) + (has(self.hostNetwork) ? 1 : 0) + (has(self.namespaces) ? 1 : 0)'
                  natOutgoing:
                    description: Lets pods open connections to hosts outside the cluster, with the address of the link's node.
                    type: boolean
                  nodeSelector:
                    description: The nodes that may carry the link's traffic. The default prefers those without OVN's databases.
                    properties:
                      matchExpressions:
                        items:
                          properties:
                            key:
                              type: string
                            operator:
                              type: string
                            values:
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                          - message: has an unknown field; the known fields are key, operator, values
                            rule: 'size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)'
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        type: object
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: has an unknown field; the known fields are matchExpressions, matchLabels
                      rule: 'size(dyn(self)) == (has(self.matchExpressions) ? 1 : 0) + (has(self.matchLabels) ? 1 : 0)'
                  sharedServices:
                    description: The Services of the default VPC that pods may reach, each as NAMESPACE/NAME, such as default/kubernetes.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are blockedCIDRs, dns, exportTo, natOutgoing, nodeSelector, sharedServices
                  rule: 'size(dyn(self)) == (has(self.blockedCIDRs) ? 1 : 0) + (has(self.dns) ? 1 : 0) + (has(self.exportTo) ? 1 : 0) + (has(self.natOutgoing) ? 1 : 0) + (has(self.nodeSelector) ? 1 : 0) + (has(self.sharedServices) ? 1 : 0)'
              staticRoutes:
                description: Routes of the VPC's router.
                items:
                  properties:
                    bfdId:
                      description: UUID of the BFD row that watches the next hop.
                      type: string
                    cidr:
                      description: Destination, or source with policySrc.
                      type: string
                    ecmpMode:
                      description: ecmp_symmetric_reply lets several routes share a destination.
                      type: string
                    nextHopIP:
                      description: Next hop.
                      type: string
                    policy:
                      description: policyDst (default) or policySrc.
                      type: string
                    routeTable:
                      description: Route table; the main one by default.
                      type: string
                  type: object
                type: array
              vpcPeerings:
                description: Connections to other VPCs, which must list this one too.
                items:
                  properties:
                    localConnectIP:
                      description: This side's address on the connection, as a CIDR.
                      type: string
                    remoteVpc:
                      description: The other VPC.
                      type: string
                  type: object
                type: array
            type: object
            x-kubernetes-preserve-unknown-fields: true
          status:
            properties:
              acceptedSpec:
                description: The last spec that passed validation. It stays in effect while an edit is rejected.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              bfdPort:
                properties:
                  ip:
                    type: string
                  name:
                    type: string
                  nodes:
                    items:
                      type: string
                    type: array
                type: object
              conditions:
                description: Latest observations of the object's state.
                items:
                  properties:
                    lastTransitionTime:
                      type: string
                    lastUpdateTime:
                      type: string
                    message:
                      type: string
                    observedGeneration:
                      format: int64
                      type: integer
                    reason:
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                    type:
                      type: string
                  type: object
                type: array
              default:
                type: boolean
              defaultLogicalSwitch:
                type: string
              enableBfd:
                type: boolean
              enableExternal:
                type: boolean
              extraExternalSubnets:
                items:
                  type: string
                type: array
              router:
                type: string
              sctpLoadBalancer:
                type: string
              sctpSessionLoadBalancer:
                type: string
              standby:
                type: boolean
              subnets:
                items:
                  type: string
                type: array
              tcpLoadBalancer:
                type: string
              tcpSessionLoadBalancer:
                type: string
              udpLoadBalancer:
                type: string
              udpSessionLoadBalancer:
                type: string
              vpcPeerings:
                items:
                  type: string
                type: array
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
