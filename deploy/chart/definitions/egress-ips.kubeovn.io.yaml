# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: egress-ips.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: EgressIP
    listKind: EgressIPList
    plural: egress-ips
    shortNames:
    - egressips
    singular: egress-ip
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.egressIPs
      name: Addresses
      type: string
    - jsonPath: .status.node
      name: Node
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of an EgressIP.
            properties:
              destinationCIDRs:
                description: >-
                  The destinations that see the address. The default is everything outside the
                  cluster.
                items:
                  type: string
                maxItems: 256
                type: array
              egressIPs:
                description: At most one address of each family. The default is any free one of the pool.
                items:
                  type: string
                maxItems: 2
                type: array
              namespaceSelector:
                description: The namespaces of the pods. An empty selector selects all.
                properties:
                  matchExpressions:
                    items:
                      properties:
                        key:
                          type: string
                        operator:
                          type: string
                        values:
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - message: has an unknown field; the known fields are key, operator, values
                        rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)"
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    type: object
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are matchExpressions, matchLabels
                  rule: "size(dyn(self)) == (has(self.matchExpressions) ? 1 : 0) + (has(self.matchLabels) ? 1 : 0)"
              nodeSelector:
                description: >-
                  The nodes that may have the address. The default prefers those without a
                  controller.
                properties:
                  matchExpressions:
                    items:
                      properties:
                        key:
                          type: string
                        operator:
                          type: string
                        values:
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - message: has an unknown field; the known fields are key, operator, values
                        rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)"
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    type: object
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are matchExpressions, matchLabels
                  rule: "size(dyn(self)) == (has(self.matchExpressions) ? 1 : 0) + (has(self.matchLabels) ? 1 : 0)"
              podSelector:
                description: The pods in those namespaces; all by default.
                properties:
                  matchExpressions:
                    items:
                      properties:
                        key:
                          type: string
                        operator:
                          type: string
                        values:
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - message: has an unknown field; the known fields are key, operator, values
                        rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.values) ? 1 : 0)"
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    type: object
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are matchExpressions, matchLabels
                  rule: "size(dyn(self)) == (has(self.matchExpressions) ? 1 : 0) + (has(self.matchLabels) ? 1 : 0)"
              pool:
                description: The IPPool, or else the Subnet, with spare addresses of the nodes' network.
                type: string
            required:
            - pool
            - namespaceSelector
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are destinationCIDRs, egressIPs,
                namespaceSelector, nodeSelector, podSelector, pool
              rule: "size(dyn(self)) == (has(self.destinationCIDRs) ? 1 : 0) + (has(self.egressIPs) ? 1 : 0) + (has(self.namespaceSelector) ? 1 : 0) + (has(self.nodeSelector) ? 1 : 0) + (has(self.podSelector) ? 1 : 0) + (has(self.pool) ? 1 : 0)"
          status:
            description: Status of an EgressIP.
            properties:
              acceptedSpec:
                description: The last valid spec.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              conditions:
                description: "Latest observations of the object's state: Ready."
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
              egressIPs:
                description: The addresses in effect.
                items:
                  type: string
                type: array
              node:
                description: The node that has them.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
