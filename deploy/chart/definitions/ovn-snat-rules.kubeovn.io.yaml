# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ovn-snat-rules.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: OvnSnatRule
    listKind: OvnSnatRuleList
    plural: ovn-snat-rules
    shortNames:
    - osnat
    - ovnsnatrules
    singular: ovn-snat-rule
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.vpc
      name: Vpc
      type: string
    - jsonPath: .status.v4Eip
      name: V4Eip
      type: string
    - jsonPath: .status.v6Eip
      name: V6Eip
      type: string
    - jsonPath: .status.v4IpCidr
      name: V4IpCidr
      type: string
    - jsonPath: .status.v6IpCidr
      name: V6IpCidr
      type: string
    - jsonPath: .status.ready
      name: Ready
      type: boolean
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of an OvnSnatRule.
            properties:
              ipName:
                description: IP object whose address gets it, instead of vpcSubnet.
                type: string
              ovnEip:
                description: The OvnEip that is the external address.
                type: string
              v4IpCidr:
                description: IPv4 sources.
                type: string
              v6IpCidr:
                description: IPv6 sources.
                type: string
              vpc:
                description: VPC, if the sources are given directly.
                type: string
              vpcSubnet:
                description: Subnet whose pods get it.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are ipName, ovnEip, v4IpCidr, v6IpCidr,
                vpc, vpcSubnet
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.ipName) ? 1 : 0) + (has(spec.ovnEip) ? 1 : 0) + (has(spec.v4IpCidr) ? 1 : 0) + (has(spec.v6IpCidr) ? 1 : 0) + (has(spec.vpc) ? 1 : 0) + (has(spec.vpcSubnet) ? 1 : 0))).isSorted()"
          status:
            description: Status of an OvnSnatRule.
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
              ready:
                description: The rule is in place.
                type: boolean
              v4Eip:
                description: External IPv4 address.
                type: string
              v4IpCidr:
                description: Inner IPv4 sources.
                type: string
              v6Eip:
                description: External IPv6 address.
                type: string
              v6IpCidr:
                description: Inner IPv6 sources.
                type: string
              vpc:
                description: VPC.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
