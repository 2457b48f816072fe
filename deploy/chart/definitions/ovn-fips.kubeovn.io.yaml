# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ovn-fips.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: OvnFip
    listKind: OvnFipList
    plural: ovn-fips
    shortNames:
    - ofip
    - ovnfips
    singular: ovn-fip
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.vpc
      name: Vpc
      type: string
    - jsonPath: .spec.type
      name: Type
      type: string
    - jsonPath: .status.v4Eip
      name: V4Eip
      type: string
    - jsonPath: .status.v6Eip
      name: V6Eip
      type: string
    - jsonPath: .status.v4Ip
      name: V4Ip
      type: string
    - jsonPath: .status.v6Ip
      name: V6Ip
      type: string
    - jsonPath: .status.ready
      name: Ready
      type: boolean
    - jsonPath: .spec.ipType
      name: IpType
      type: string
    - jsonPath: .spec.ipName
      name: IpName
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of an OvnFip.
            properties:
              ipName:
                description: IP object or Vip with the internal address.
                type: string
              ipType:
                description: vip or ip.
                type: string
              ovnEip:
                description: The OvnEip that is the external address.
                type: string
              type:
                description: distributed or centralized.
                type: string
              v4Ip:
                description: Internal IPv4 address, instead of ipName.
                type: string
              v6Ip:
                description: Internal IPv6 address, instead of ipName.
                type: string
              vpc:
                description: VPC, if the internal address is given directly.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are ipName, ipType, ovnEip, type, v4Ip,
                v6Ip, vpc
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.ipName) ? 1 : 0) + (has(spec.ipType) ? 1 : 0) + (has(spec.ovnEip) ? 1 : 0) + (has(spec.type) ? 1 : 0) + (has(spec.v4Ip) ? 1 : 0) + (has(spec.v6Ip) ? 1 : 0) + (has(spec.vpc) ? 1 : 0))).isSorted()"
          status:
            description: Status of an OvnFip.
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
              macAddress:
                description: MAC address of a distributed translation.
                type: string
              ready:
                description: The rule is in place.
                type: boolean
              v4Eip:
                description: External IPv4 address.
                type: string
              v4Ip:
                description: Inner IPv4 address.
                type: string
              v6Eip:
                description: External IPv6 address.
                type: string
              v6Ip:
                description: Inner IPv6 address.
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
