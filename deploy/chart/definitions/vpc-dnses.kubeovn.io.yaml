# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: vpc-dnses.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: VpcDns
    listKind: VpcDnsList
    plural: vpc-dnses
    shortNames:
    - vpc-dns
    - vpcdnses
    singular: vpc-dns
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.active
      name: Active
      type: boolean
    - jsonPath: .spec.vpc
      name: Vpc
      type: string
    - jsonPath: .spec.subnet
      name: Subnet
      type: string
    - jsonPath: .spec.corefile
      name: Corefile
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a VpcDns.
            properties:
              corefile:
                default: vpc-dns-corefile
                description: ConfigMap with the Corefile.
                type: string
              replicas:
                description: The number of DNS servers; 2 by default.
                format: int32
                maximum: 3
                minimum: 1
                type: integer
              subnet:
                description: Subnet of its pods.
                type: string
              vpc:
                description: VPC that it serves.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: has an unknown field; the known fields are corefile, replicas, subnet, vpc
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.corefile) ? 1 : 0) + (has(spec.replicas) ? 1 : 0) + (has(spec.subnet) ? 1 : 0) + (has(spec.vpc) ? 1 : 0))).isSorted()"
          status:
            description: Status of a VpcDns.
            properties:
              active:
                description: It is the one that serves its VPC.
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
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
