# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: security-groups.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: SecurityGroup
    listKind: SecurityGroupList
    plural: security-groups
    shortNames:
    - sg
    - securitygroups
    singular: security-group
  scope: Cluster
  versions:
  - name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a SecurityGroup.
            properties:
              access:
                description: The tenants that may use the group.
                properties:
                  namespaces:
                    description: The restricted namespaces whose pods may join the group; none by default.
                    items:
                      type: string
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are namespaces
                  rule: "size(dyn(self)) == (has(self.namespaces) ? 1 : 0)"
              allowSameGroupTraffic:
                description: Members may talk to each other.
                type: boolean
              egressRules:
                description: Rules for traffic from members.
                items:
                  description: A rule.
                  properties:
                    ipVersion:
                      description: ipv4 or ipv6.
                      type: string
                    localAddress:
                      description: The member's own address or CIDR.
                      type: string
                    policy:
                      description: allow, drop or pass.
                      type: string
                    portRangeMax:
                      description: Last destination port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                    portRangeMin:
                      description: First destination port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                    priority:
                      description: 1 is strongest.
                      maximum: 16384
                      minimum: 1
                      type: integer
                    protocol:
                      description: all, icmp, tcp or udp.
                      type: string
                    remoteAddress:
                      description: Address or CIDR of the other end.
                      type: string
                    remoteSecurityGroup:
                      description: SecurityGroup of the other end.
                      type: string
                    remoteType:
                      description: address or securityGroup.
                      type: string
                    sourcePortRangeMax:
                      description: Last source port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                    sourcePortRangeMin:
                      description: First source port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: >-
                      has an unknown field; the known fields are ipVersion, localAddress, policy,
                      portRangeMax, portRangeMin, priority, protocol, remoteAddress, remoteSecurityGroup,
                      remoteType, sourcePortRangeMax, sourcePortRangeMin
                    rule: "size(dyn(self)) == (has(self.ipVersion) ? 1 : 0) + (has(self.localAddress) ? 1 : 0) + (has(self.policy) ? 1 : 0) + (has(self.portRangeMax) ? 1 : 0) + (has(self.portRangeMin) ? 1 : 0) + (has(self.priority) ? 1 : 0) + (has(self.protocol) ? 1 : 0) + (has(self.remoteAddress) ? 1 : 0) + (has(self.remoteSecurityGroup) ? 1 : 0) + (has(self.remoteType) ? 1 : 0) + (has(self.sourcePortRangeMax) ? 1 : 0) + (has(self.sourcePortRangeMin) ? 1 : 0)"
                maxItems: 32768
                type: array
              ingressRules:
                description: Rules for traffic to members.
                items:
                  description: A rule.
                  properties:
                    ipVersion:
                      description: ipv4 or ipv6.
                      type: string
                    localAddress:
                      description: The member's own address or CIDR.
                      type: string
                    policy:
                      description: allow, drop or pass.
                      type: string
                    portRangeMax:
                      description: Last destination port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                    portRangeMin:
                      description: First destination port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                    priority:
                      description: 1 is strongest.
                      maximum: 16384
                      minimum: 1
                      type: integer
                    protocol:
                      description: all, icmp, tcp or udp.
                      type: string
                    remoteAddress:
                      description: Address or CIDR of the other end.
                      type: string
                    remoteSecurityGroup:
                      description: SecurityGroup of the other end.
                      type: string
                    remoteType:
                      description: address or securityGroup.
                      type: string
                    sourcePortRangeMax:
                      description: Last source port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                    sourcePortRangeMin:
                      description: First source port.
                      maximum: 65535
                      minimum: 0
                      type: integer
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: >-
                      has an unknown field; the known fields are ipVersion, localAddress, policy,
                      portRangeMax, portRangeMin, priority, protocol, remoteAddress, remoteSecurityGroup,
                      remoteType, sourcePortRangeMax, sourcePortRangeMin
                    rule: "size(dyn(self)) == (has(self.ipVersion) ? 1 : 0) + (has(self.localAddress) ? 1 : 0) + (has(self.policy) ? 1 : 0) + (has(self.portRangeMax) ? 1 : 0) + (has(self.portRangeMin) ? 1 : 0) + (has(self.priority) ? 1 : 0) + (has(self.protocol) ? 1 : 0) + (has(self.remoteAddress) ? 1 : 0) + (has(self.remoteSecurityGroup) ? 1 : 0) + (has(self.remoteType) ? 1 : 0) + (has(self.sourcePortRangeMax) ? 1 : 0) + (has(self.sourcePortRangeMin) ? 1 : 0)"
                maxItems: 32768
                type: array
              tier:
                description: A group of tier 1 sees only what one of tier 0 passes.
                maximum: 1
                minimum: 0
                type: integer
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are access, allowSameGroupTraffic,
                egressRules, ingressRules, tier
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.access) ? 1 : 0) + (has(spec.allowSameGroupTraffic) ? 1 : 0) + (has(spec.egressRules) ? 1 : 0) + (has(spec.ingressRules) ? 1 : 0) + (has(spec.tier) ? 1 : 0))).isSorted()"
          status:
            description: Status of a SecurityGroup.
            properties:
              allowSameGroupTraffic:
                description: As in spec.
                type: boolean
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
              egressLastSyncSuccess:
                description: The last write of the egress rules succeeded.
                type: boolean
              egressMd5:
                description: Hash of the egress rules in the database.
                type: string
              ingressLastSyncSuccess:
                description: The last write of the ingress rules succeeded.
                type: boolean
              ingressMd5:
                description: Hash of the ingress rules in the database.
                type: string
              portGroup:
                description: Port group.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
