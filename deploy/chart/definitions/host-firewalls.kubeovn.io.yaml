# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: host-firewalls.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: HostFirewall
    listKind: HostFirewallList
    plural: host-firewalls
    shortNames:
    - hfw
    singular: host-firewall
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.audit
      name: Audit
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
            properties:
              audit:
                description: Report what it would deny, and deny nothing.
                type: boolean
              close:
                description: The groups of built-in ports that only the rules open.
                items:
                  enum:
                  - SSH
                  - Kubernetes
                  - Weir
                  type: string
                maxItems: 3
                type: array
                x-kubernetes-list-type: set
              ingress:
                description: The connections that it allows.
                items:
                  properties:
                    from:
                      description: Addresses and CIDRs; any source by default.
                      items:
                        maxLength: 50
                        pattern: ^[0-9a-fA-F.:]+(/[0-9]{1,3})?$
                        type: string
                      maxItems: 1024
                      type: array
                    ports:
                      description: All protocols and ports by default.
                      items:
                        properties:
                          endPort:
                            description: The last port of the range.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          port:
                            description: The port, or the first of a range.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          protocol:
                            default: TCP
                            description: The protocol.
                            enum:
                            - TCP
                            - UDP
                            - SCTP
                            type: string
                        required:
                        - port
                        type: object
                        x-kubernetes-validations:
                        - message: endPort must not be below port
                          rule: '!has(self.endPort) || self.endPort >= self.port'
                      maxItems: 64
                      type: array
                  type: object
                maxItems: 128
                type: array
              nodePorts:
                description: Also filter NodePorts and hostPorts.
                type: boolean
              nodeSelector:
                description: The nodes that it protects; all by default.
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
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    type: object
                type: object
            type: object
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
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
