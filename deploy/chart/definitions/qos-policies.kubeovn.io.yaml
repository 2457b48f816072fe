# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: qos-policies.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: QoSPolicy
    listKind: QoSPolicyList
    plural: qos-policies
    shortNames:
    - qos
    - qospolicies
    singular: qos-policy
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.shared
      name: Shared
      type: string
    - jsonPath: .spec.bindingType
      name: BindingType
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a QoSPolicy.
            properties:
              bandwidthLimitRules:
                description: Limits.
                items:
                  description: A limit.
                  properties:
                    burstMax:
                      description: Megabytes.
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: must be a number without a unit, such as 10 or 0.5
                        rule: self.matches(r'^\s*([0-9]+(\.[0-9]+)?)[\s,]*$')
                    direction:
                      description: ingress or egress.
                      type: string
                    interface:
                      description: "Interface in the gateway's pod: eth0 or net1."
                      type: string
                    matchType:
                      description: ip.
                      type: string
                    matchValue:
                      description: "`src <cidr>` or `dst <cidr>`."
                      type: string
                    name:
                      description: Name of the rule.
                      type: string
                    priority:
                      description: A packet counts against the matching rule with the lowest priority.
                      type: integer
                    rateMax:
                      description: Mbit/s.
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: must be a number without a unit, such as 10 or 0.5
                        rule: self.matches(r'^\s*([0-9]+(\.[0-9]+)?)[\s,]*$')
                  required:
                  - name
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: >-
                      has an unknown field; the known fields are burstMax, direction, interface,
                      matchType, matchValue, name, priority, rateMax
                    rule: "size(dyn(self)) == (has(self.burstMax) ? 1 : 0) + (has(self.direction) ? 1 : 0) + (has(self.interface) ? 1 : 0) + (has(self.matchType) ? 1 : 0) + (has(self.matchValue) ? 1 : 0) + (has(self.name) ? 1 : 0) + (has(self.priority) ? 1 : 0) + (has(self.rateMax) ? 1 : 0)"
                maxItems: 32768
                type: array
              bindingType:
                description: EIP or NATGW.
                type: string
              shared:
                description: May be bound more than once.
                type: boolean
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are bandwidthLimitRules, bindingType,
                shared
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.bandwidthLimitRules) ? 1 : 0) + (has(spec.bindingType) ? 1 : 0) + (has(spec.shared) ? 1 : 0))).isSorted()"
          status:
            description: Status of a QoSPolicy.
            properties:
              bandwidthLimitRules:
                description: As in spec.
                items:
                  description: A limit.
                  properties:
                    burstMax:
                      description: Megabytes.
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: must be a number without a unit, such as 10 or 0.5
                        rule: self.matches(r'^\s*([0-9]+(\.[0-9]+)?)[\s,]*$')
                    direction:
                      description: ingress or egress.
                      type: string
                    interface:
                      description: "Interface in the gateway's pod: eth0 or net1."
                      type: string
                    matchType:
                      description: ip.
                      type: string
                    matchValue:
                      description: "`src <cidr>` or `dst <cidr>`."
                      type: string
                    name:
                      description: Name of the rule.
                      type: string
                    priority:
                      description: A packet counts against the matching rule with the lowest priority.
                      type: integer
                    rateMax:
                      description: Mbit/s.
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: must be a number without a unit, such as 10 or 0.5
                        rule: self.matches(r'^\s*([0-9]+(\.[0-9]+)?)[\s,]*$')
                  required:
                  - name
                  type: object
                maxItems: 32768
                type: array
              bindingType:
                description: EIP or NATGW.
                type: string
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
              shared:
                description: May be bound more than once.
                type: boolean
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
