# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: vpc-egress-gateways.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: VpcEgressGateway
    listKind: VpcEgressGatewayList
    plural: vpc-egress-gateways
    shortNames:
    - vpc-egress-gw
    - veg
    - vpcegressgateways
    singular: vpc-egress-gateway
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.vpc
      name: VPC
      type: string
    - jsonPath: .spec.replicas
      name: REPLICAS
      type: integer
    - jsonPath: .spec.bfd.enabled
      name: BFD ENABLED
      type: boolean
    - jsonPath: .spec.externalSubnet
      name: EXTERNAL SUBNET
      type: string
    - jsonPath: .status.phase
      name: PHASE
      type: string
    - jsonPath: .status.ready
      name: READY
      type: boolean
    - jsonPath: .status.internalIPs
      name: INTERNAL IPS
      priority: 1
      type: string
    - jsonPath: .status.externalIPs
      name: EXTERNAL IPS
      priority: 1
      type: string
    - jsonPath: .status.workload.nodes
      name: WORKING NODES
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a VpcEgressGateway.
            properties:
              bandwidth:
                description: Limits of each replica.
                properties:
                  egress:
                    description: Mbit/s, or a quantity in bit/s with M, Mi, G or Gi.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a rate such as 100, 100M or 1.5Gi
                      rule: >-
                        type(self) == int ||
                        self.matches(r'^\s*(([0-9]+|([0-9]+(\.[0-9]+)?|\.[0-9]+)(M|Mi|G|Gi)))[\s,]*$')
                  ingress:
                    description: Mbit/s, or a quantity in bit/s with M, Mi, G or Gi.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a rate such as 100, 100M or 1.5Gi
                      rule: >-
                        type(self) == int ||
                        self.matches(r'^\s*(([0-9]+|([0-9]+(\.[0-9]+)?|\.[0-9]+)(M|Mi|G|Gi)))[\s,]*$')
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are egress, ingress
                  rule: "size(dyn(self)) == (has(self.egress) ? 1 : 0) + (has(self.ingress) ? 1 : 0)"
              bfd:
                description: BFD between the replicas, so that one takes over without the controller.
                properties:
                  enabled:
                    default: false
                    description: Run BFD in the pods.
                    type: boolean
                  minRX:
                    default: 1000
                    description: Milliseconds between received packets.
                    format: int32
                    maximum: 3600000
                    minimum: 1
                    type: integer
                  minTX:
                    default: 1000
                    description: Milliseconds between sent packets.
                    format: int32
                    maximum: 3600000
                    minimum: 1
                    type: integer
                  multiplier:
                    default: 3
                    description: Missed packets that mean down.
                    format: int32
                    maximum: 3600000
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are enabled, minRX, minTX, multiplier
                  rule: "size(dyn(self)) == (has(self.enabled) ? 1 : 0) + (has(self.minRX) ? 1 : 0) + (has(self.minTX) ? 1 : 0) + (has(self.multiplier) ? 1 : 0)"
              bgpConf:
                description: BgpConf whose neighbors it exchanges routes with.
                type: string
              evpnConf:
                description: EvpnConf of the VPN that carries its traffic; needs bgpConf.
                type: string
              externalIPPool:
                description: IPPool, instead of externalIPs.
                type: string
              externalIPs:
                description: Addresses in externalSubnet, at least one per replica.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              externalNetworkMode:
                description: >-
                  With PrimaryCNI, IPv4 traffic leaves through the pod network of another plugin
                  instead of externalSubnet.
                type: string
              externalSubnet:
                description: Subnet on the external network.
                type: string
              image:
                description: "Ignored: the pods run Weir's image."
                type: string
              internalIPPool:
                description: IPPool, instead of internalIPs.
                type: string
              internalIPs:
                description: Addresses in internalSubnet, at least one per replica.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              internalSubnet:
                description: Subnet of the pods; the VPC's default subnet by default.
                type: string
              nodeSelector:
                description: Nodes that may run the pods, by matchLabels, matchExpressions or matchFields.
                items:
                  description: Nodes by label and field.
                  properties:
                    matchExpressions:
                      description: Label expressions.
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
                          rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)"
                      type: array
                    matchFields:
                      description: Field expressions.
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
                          rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)"
                      type: array
                    matchLabels:
                      additionalProperties:
                        type: string
                      description: Labels.
                      type: object
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: >-
                      has an unknown field; the known fields are matchExpressions, matchFields,
                      matchLabels
                    rule: "size(dyn(self)) == (has(self.matchExpressions) ? 1 : 0) + (has(self.matchFields) ? 1 : 0) + (has(self.matchLabels) ? 1 : 0)"
                maxItems: 32768
                type: array
              observability:
                description: Metrics and a log of connections, from a second container.
                properties:
                  conntrack:
                    description: Translated connections.
                    properties:
                      log:
                        description: A line of JSON for each start and end.
                        properties:
                          enabled:
                            description: Write the log.
                            type: boolean
                          events:
                            description: A list of start and end; both by default.
                            x-kubernetes-preserve-unknown-fields: true
                          filters:
                            description: The lists include and exclude, of at most 64 rules each.
                            x-kubernetes-preserve-unknown-fields: true
                          rateLimit:
                            description: Each pod drops the records above this rate.
                            properties:
                              burst:
                                description: 1,000 by default.
                                format: int32
                                maximum: 1000000
                                minimum: 1
                                type: integer
                              recordsPerSecond:
                                description: 100 by default.
                                format: int32
                                maximum: 100000
                                minimum: 1
                                type: integer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - message: has an unknown field; the known fields are burst, recordsPerSecond
                              rule: "size(dyn(self)) == (has(self.burst) ? 1 : 0) + (has(self.recordsPerSecond) ? 1 : 0)"
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - message: has an unknown field; the known fields are enabled, events, filters, rateLimit
                          rule: "size(dyn(self)) == (has(self.enabled) ? 1 : 0) + (has(dyn(self).events) ? 1 : 0) + (has(dyn(self).filters) ? 1 : 0) + (has(self.rateLimit) ? 1 : 0)"
                      metrics:
                        description: Their counters.
                        properties:
                          enabled:
                            description: Serve them.
                            type: boolean
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - message: has an unknown field; the known fields are enabled
                          rule: "size(dyn(self)) == (has(self.enabled) ? 1 : 0)"
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: has an unknown field; the known fields are log, metrics
                      rule: "size(dyn(self)) == (has(self.log) ? 1 : 0) + (has(self.metrics) ? 1 : 0)"
                  interfaceMetrics:
                    description: The counters of the pods' interfaces.
                    properties:
                      enabled:
                        description: Serve them.
                        type: boolean
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: has an unknown field; the known fields are enabled
                      rule: "size(dyn(self)) == (has(self.enabled) ? 1 : 0)"
                  resources:
                    description: As in a container.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  serviceMonitor:
                    description: "Ignored: the chart's PodMonitor covers all egress gateways."
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Ignored.
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Ignored.
                        type: object
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: has an unknown field; the known fields are annotations, labels
                      rule: "size(dyn(self)) == (has(self.annotations) ? 1 : 0) + (has(self.labels) ? 1 : 0)"
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: >-
                    has an unknown field; the known fields are conntrack, interfaceMetrics,
                    resources, serviceMonitor
                  rule: "size(dyn(self)) == (has(self.conntrack) ? 1 : 0) + (has(self.interfaceMetrics) ? 1 : 0) + (has(self.resources) ? 1 : 0) + (has(self.serviceMonitor) ? 1 : 0)"
              podAntiAffinity:
                default: Required
                description: Whether different nodes for the replicas are Required or Preferred.
                maxLength: 24
                type: string
                x-kubernetes-validations:
                - message: "must be one of: Required, Preferred"
                  rule: self.matches(r'^\s*((?i)Required|Preferred)[\s,]*$')
              policies:
                description: Sources whose traffic takes the gateway.
                items:
                  description: Sources by address.
                  properties:
                    ipBlocks:
                      description: Source addresses and CIDRs.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: set
                    snat:
                      default: false
                      description: Translate the source address.
                      type: boolean
                    subnets:
                      description: Source subnets.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: set
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: A policy needs ipBlocks or subnets.
                    rule: size(self.ipBlocks) != 0 || size(self.subnets) != 0
                  - message: has an unknown field; the known fields are ipBlocks, snat, subnets
                    rule: "size(dyn(self)) == (has(self.ipBlocks) ? 1 : 0) + (has(self.snat) ? 1 : 0) + (has(self.subnets) ? 1 : 0)"
                maxItems: 32768
                type: array
              prefix:
                description: Prefix of the workload's name.
                maxLength: 253
                type: string
                x-kubernetes-validations:
                - message: must consist of lower-case letters, digits, dashes and dots
                  rule: >-
                    self.matches(r'^\s*(([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*[-\.]?)?)[\s,]*$')
                - message: This field is immutable.
                  rule: self == oldSelf
              replicas:
                default: 1
                description: Pods.
                format: int32
                maximum: 10
                minimum: 0
                type: integer
              resources:
                description: As in a container.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              selectors:
                description: Pods whose traffic takes the gateway.
                items:
                  description: Pods by label.
                  properties:
                    namespaceSelector:
                      description: Namespaces; all by default.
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
                              rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)"
                          type: array
                        matchLabels:
                          additionalProperties:
                            type: string
                          type: object
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - message: A namespaceSelector needs matchLabels or matchExpressions.
                        rule: size(self.matchLabels) != 0 || size(self.matchExpressions) != 0
                      - message: has an unknown field; the known fields are matchExpressions, matchLabels
                        rule: "size(dyn(self)) == (has(self.matchExpressions) ? 1 : 0) + (has(self.matchLabels) ? 1 : 0)"
                    podSelector:
                      description: Pods in them.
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
                              rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)"
                          type: array
                        matchLabels:
                          additionalProperties:
                            type: string
                          type: object
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - message: A podSelector needs matchLabels or matchExpressions.
                        rule: size(self.matchLabels) != 0 || size(self.matchExpressions) != 0
                      - message: has an unknown field; the known fields are matchExpressions, matchLabels
                        rule: "size(dyn(self)) == (has(self.matchExpressions) ? 1 : 0) + (has(self.matchLabels) ? 1 : 0)"
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: has an unknown field; the known fields are namespaceSelector, podSelector
                    rule: "size(dyn(self)) == (has(self.namespaceSelector) ? 1 : 0) + (has(self.podSelector) ? 1 : 0)"
                maxItems: 32768
                type: array
              tolerations:
                description: As in a pod's spec.
                items:
                  properties:
                    effect:
                      type: string
                    key:
                      type: string
                    operator:
                      type: string
                    tolerationSeconds:
                      format: int64
                      type: integer
                    value:
                      type: string
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: >-
                      has an unknown field; the known fields are effect, key, operator,
                      tolerationSeconds, value
                    rule: "size(dyn(self)) == (has(self.effect) ? 1 : 0) + (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.tolerationSeconds) ? 1 : 0) + (has(self.value) ? 1 : 0)"
                maxItems: 32768
                type: array
              trafficPolicy:
                default: Cluster
                description: >-
                  Cluster or Local. Local prefers a replica on the client's node, in the default
                  VPC.
                maxLength: 24
                type: string
                x-kubernetes-validations:
                - message: "must be one of: Cluster, Local"
                  rule: self.matches(r'^\s*((?i)Cluster|Local)[\s,]*$')
              vpc:
                description: VPC that it serves; the default VPC by default.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: A gateway needs externalSubnet, or externalNetworkMode PrimaryCNI.
              rule: has(self.externalSubnet) || has(self.externalNetworkMode)
            - message: internalIPs needs at least as many entries as there are replicas.
              rule: "!has(self.internalIPs) || size(self.internalIPs) == 0 || size(self.internalIPs) >= self.replicas"
            - message: externalIPs needs at least as many entries as there are replicas.
              rule: "!has(self.externalIPs) || size(self.externalIPs) == 0 || size(self.externalIPs) >= self.replicas"
            - message: A gateway needs at least one policy or selector.
              rule: size(self.policies) != 0 || size(self.selectors) != 0
            - message: >-
                has an unknown field; the known fields are bandwidth, bfd, bgpConf, evpnConf,
                externalIPPool, externalIPs, externalNetworkMode, externalSubnet, image,
                internalIPPool, internalIPs, internalSubnet, nodeSelector, observability, podAntiAffinity,
                policies, prefix, replicas, resources, selectors, tolerations, trafficPolicy, vpc
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.bandwidth) ? 1 : 0) + (has(spec.bfd) ? 1 : 0) + (has(spec.bgpConf) ? 1 : 0) + (has(spec.evpnConf) ? 1 : 0) + (has(spec.externalIPPool) ? 1 : 0) + (has(spec.externalIPs) ? 1 : 0) + (has(spec.externalNetworkMode) ? 1 : 0) + (has(spec.externalSubnet) ? 1 : 0) + (has(spec.image) ? 1 : 0) + (has(spec.internalIPPool) ? 1 : 0) + (has(spec.internalIPs) ? 1 : 0) + (has(spec.internalSubnet) ? 1 : 0) + (has(spec.nodeSelector) ? 1 : 0) + (has(spec.observability) ? 1 : 0) + (has(spec.podAntiAffinity) ? 1 : 0) + (has(spec.policies) ? 1 : 0) + (has(spec.prefix) ? 1 : 0) + (has(spec.replicas) ? 1 : 0) + (has(spec.resources) ? 1 : 0) + (has(spec.selectors) ? 1 : 0) + (has(spec.tolerations) ? 1 : 0) + (has(spec.trafficPolicy) ? 1 : 0) + (has(spec.vpc) ? 1 : 0))).isSorted()"
          status:
            description: Status of a VpcEgressGateway.
            properties:
              conditions:
                description: Latest observations of the object's state.
                items:
                  description: One observation of an object's state.
                  properties:
                    lastTransitionTime:
                      description: When the status changed last, in RFC 3339.
                      type: string
                    lastUpdateTime:
                      description: When any field changed last, in RFC 3339.
                      type: string
                    message:
                      description: Human-readable message.
                      type: string
                    observedGeneration:
                      description: Generation of the spec that was observed.
                      format: int64
                      type: integer
                    reason:
                      description: CamelCase reason.
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                    type:
                      description: Such as Ready, Validated or Error.
                      type: string
                  type: object
                type: array
              externalIPs:
                description: Outer addresses.
                items:
                  type: string
                type: array
              internalIPs:
                description: Inner addresses.
                items:
                  type: string
                type: array
              labelSelector:
                description: Selector of the pods, for the scale subresource.
                type: string
              phase:
                default: Pending
                description: Pending, Processing or Completed.
                enum:
                - Pending
                - Processing
                - Completed
                type: string
              ready:
                default: false
                description: Ready.
                type: boolean
              replicas:
                description: Pods.
                format: int32
                type: integer
              workload:
                description: The workload.
                properties:
                  apiVersion:
                    description: For instance apps/v1.
                    type: string
                  kind:
                    description: For instance Deployment.
                    type: string
                  name:
                    description: Name of the workload.
                    type: string
                  nodes:
                    description: Nodes its pods run on.
                    items:
                      type: string
                    type: array
                type: object
            required:
            - conditions
            - phase
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.labelSelector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
