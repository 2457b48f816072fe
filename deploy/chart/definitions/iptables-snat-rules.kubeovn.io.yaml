# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: iptables-snat-rules.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: IptablesSnatRule
    listKind: IptablesSnatRuleList
    plural: iptables-snat-rules
    shortNames:
    - snat
    - iptablessnatrules
    singular: iptables-snat-rule
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.eip
      name: EIP
      type: string
    - jsonPath: .status.v4ip
      name: V4ip
      type: string
    - jsonPath: .status.v6ip
      name: V6ip
      type: string
    - jsonPath: .spec.internalCIDR
      name: InternalCIDR
      type: string
    - jsonPath: .status.natGwDp
      name: NatGwDp
      type: string
    - jsonPath: .status.ready
      name: Ready
      type: boolean
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of an IptablesSnatRule.
            properties:
              eip:
                description: The IptablesEIP that is the external address.
                type: string
              internalCIDR:
                description: Sources that get it.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: has an unknown field; the known fields are eip, internalCIDR
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.eip) ? 1 : 0) + (has(spec.internalCIDR) ? 1 : 0))).isSorted()"
          status:
            description: Status of an IptablesSnatRule.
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
              internalCIDR:
                description: Inner sources.
                type: string
              natGwDp:
                description: Gateway.
                type: string
              ready:
                description: The rule is in place.
                type: boolean
              redo:
                description: Time of the gateway's last restart.
                type: string
              v4ip:
                description: External IPv4 address.
                type: string
              v6ip:
                description: External IPv6 address.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
