# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ovn-eips.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: OvnEip
    listKind: OvnEipList
    plural: ovn-eips
    shortNames:
    - oeip
    singular: ovn-eip
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.v4Ip
      name: V4IP
      type: string
    - jsonPath: .status.v6Ip
      name: V6IP
      type: string
    - jsonPath: .status.macAddress
      name: Mac
      type: string
    - jsonPath: .status.type
      name: Type
      type: string
    - jsonPath: .status.nat
      name: Nat
      type: string
    - jsonPath: .status.ready
      name: Ready
      type: boolean
    - jsonPath: .spec.externalSubnet
      name: ExternalSubnet
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              externalSubnet:
                type: string
              macAddress:
                type: string
              type:
                description: nat (default), lrp or lsp.
                type: string
              v4Ip:
                type: string
              v6Ip:
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
          status:
            properties:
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
              macAddress:
                type: string
              nat:
                description: What uses it.
                type: string
              ready:
                type: boolean
              type:
                type: string
              v4Ip:
                type: string
              v6Ip:
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
