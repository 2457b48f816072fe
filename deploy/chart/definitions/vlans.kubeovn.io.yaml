# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: vlans.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: Vlan
    listKind: VlanList
    plural: vlans
    shortNames:
    - vlan
    singular: vlan
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.id
      name: ID
      type: string
    - jsonPath: .spec.provider
      name: Provider
      type: string
    - jsonPath: .status.conflict
      name: conflict
      type: boolean
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a Vlan.
            properties:
              id:
                description: VLAN id, 0 is untagged.
                maximum: 4095
                minimum: 0
                type: integer
              provider:
                description: ProviderNetwork.
                type: string
              providerInterfaceName:
                description: Old name of provider.
                type: string
              vlanId:
                description: Old name of id.
                type: integer
            required:
            - provider
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are id, provider, providerInterfaceName,
                vlanId
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.id) ? 1 : 0) + (has(spec.provider) ? 1 : 0) + (has(spec.providerInterfaceName) ? 1 : 0) + (has(spec.vlanId) ? 1 : 0))).isSorted()"
          status:
            description: Status of a Vlan.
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
              conflict:
                description: Another Vlan has the same provider and id.
                type: boolean
              subnets:
                description: Subnets that use it.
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
