# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: iptables-dnat-rules.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: IptablesDnatRule
    listKind: IptablesDnatRuleList
    plural: iptables-dnat-rules
    shortNames:
    - dnat
    - iptablesdnatrules
    singular: iptables-dnat-rule
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.eip
      name: Eip
      type: string
    - jsonPath: .spec.protocol
      name: Protocol
      type: string
    - jsonPath: .status.v4ip
      name: V4ip
      type: string
    - jsonPath: .status.v6ip
      name: V6ip
      type: string
    - jsonPath: .spec.internalIp
      name: InternalIp
      type: string
    - jsonPath: .spec.externalPort
      name: ExternalPort
      type: string
    - jsonPath: .spec.internalPort
      name: InternalPort
      type: string
    - jsonPath: .spec.type
      name: Type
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
            description: Spec of an IptablesDnatRule.
            properties:
              eip:
                description: The IptablesEIP that is the external address.
                type: string
              externalPort:
                description: Port on the external address.
                type: string
              internalIp:
                description: Address to forward to.
                type: string
              internalPort:
                description: Port to forward to.
                type: string
              protocol:
                description: tcp or udp.
                type: string
              type:
                default: exclusive
                description: exclusive, or share for several backends of one port.
                maxLength: 24
                type: string
                x-kubernetes-validations:
                - message: "must be one of: exclusive, share"
                  rule: self.matches(r'^\s*((?i)exclusive|share)[\s,]*$')
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are eip, externalPort, internalIp,
                internalPort, protocol, type
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.eip) ? 1 : 0) + (has(spec.externalPort) ? 1 : 0) + (has(spec.internalIp) ? 1 : 0) + (has(spec.internalPort) ? 1 : 0) + (has(spec.protocol) ? 1 : 0) + (has(spec.type) ? 1 : 0))).isSorted()"
          status:
            description: Status of an IptablesDnatRule.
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
              externalPort:
                description: Port on the external address.
                type: string
              internalIp:
                description: Address to forward to.
                type: string
              internalPort:
                description: Port to forward to.
                type: string
              natGwDp:
                description: Gateway.
                type: string
              protocol:
                description: tcp or udp.
                type: string
              ready:
                description: The rule is in place.
                type: boolean
              redo:
                description: Time of the gateway's last restart.
                type: string
              type:
                description: exclusive, or share for several backends of one port.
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
