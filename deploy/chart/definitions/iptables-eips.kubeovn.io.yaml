# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: iptables-eips.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: IptablesEIP
    listKind: IptablesEIPList
    plural: iptables-eips
    shortNames:
    - eip
    - iptableseips
    singular: iptables-eip
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.namespace
      name: Namespace
      type: string
    - jsonPath: .spec.externalSubnet
      name: ExternalSubnet
      type: string
    - jsonPath: .status.ip
      name: IP
      type: string
    - jsonPath: .spec.macAddress
      name: Mac
      type: string
    - jsonPath: .status.nat
      name: Nat
      type: string
    - jsonPath: .spec.natGwDp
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
            description: Spec of an IptablesEIP.
            properties:
              externalSubnet:
                description: Subnet of the address.
                type: string
              macAddress:
                description: MAC address.
                type: string
              namespace:
                description: Namespace of the gateway's pods.
                type: string
              natGwDp:
                description: VpcNatGateway.
                type: string
              qosPolicy:
                description: QoSPolicy that limits its bandwidth.
                type: string
              v4ip:
                description: IPv4 address; allocated by default.
                type: string
              v6ip:
                description: IPv6 address; allocated by default.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are externalSubnet, macAddress,
                namespace, natGwDp, qosPolicy, v4ip, v6ip
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.externalSubnet) ? 1 : 0) + (has(spec.macAddress) ? 1 : 0) + (has(spec.__namespace__) ? 1 : 0) + (has(spec.natGwDp) ? 1 : 0) + (has(spec.qosPolicy) ? 1 : 0) + (has(spec.v4ip) ? 1 : 0) + (has(spec.v6ip) ? 1 : 0))).isSorted()"
          status:
            description: Status of an IptablesEIP.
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
              ip:
                description: Address.
                type: string
              nat:
                description: "What uses it: comma list of fip, dnat, snat."
                type: string
              qosPolicy:
                description: QoSPolicy.
                type: string
              ready:
                description: The address is in place.
                type: boolean
              redo:
                description: Time of the gateway's last restart.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
