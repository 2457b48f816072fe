# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ippools.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: IPPool
    listKind: IPPoolList
    plural: ippools
    shortNames:
    - ippool
    singular: ippool
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.subnet
      name: Subnet
      type: string
    - jsonPath: .spec.enableAddressSet
      name: enableAddressSet
      type: boolean
    - jsonPath: .spec.ips
      name: IPs
      type: string
    - jsonPath: .status.v4UsingIPs
      name: V4Used
      type: number
    - jsonPath: .status.v4AvailableIPs
      name: V4Available
      type: number
    - jsonPath: .status.v6UsingIPs
      name: V6Used
      type: number
    - jsonPath: .status.v6AvailableIPs
      name: V6Available
      type: number
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              enableAddressSet:
                default: false
                description: Keep an OVN address set with the pool's addresses.
                type: boolean
              ips:
                description: Addresses, ranges a..b or CIDRs. May be empty with preAllocate.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              namespaces:
                description: Pods of these namespaces must use the pool.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              preAllocate:
                description: Choose free addresses of the subnet until there are size, and write them to ips.
                type: boolean
              size:
                description: Most addresses in use at once; 0 is no limit.
                maximum: 4294967295
                minimum: 0
                type: integer
              subnet:
                description: Subnet the addresses are of.
                type: string
                x-kubernetes-validations:
                - message: This field is immutable.
                  rule: self == oldSelf
            required:
            - subnet
            type: object
            x-kubernetes-preserve-unknown-fields: true
          status:
            properties:
              acceptedSpec:
                description: The last spec that passed validation. It stays in effect while an edit is rejected.
                type: object
                x-kubernetes-preserve-unknown-fields: true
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
              v4AvailableIPRange:
                type: string
              v4AvailableIPs:
                type: number
              v4UsingIPRange:
                type: string
              v4UsingIPs:
                type: number
              v6AvailableIPRange:
                type: string
              v6AvailableIPs:
                type: number
              v6UsingIPRange:
                type: string
              v6UsingIPs:
                type: number
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
