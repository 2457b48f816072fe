# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: router-lb-rules.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: RouterLBRule
    listKind: RouterLBRuleList
    plural: router-lb-rules
    shortNames:
    - rlr
    - routerlbrules
    singular: router-lb-rule
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.ovnEip
      name: ovnEip
      type: string
    - jsonPath: .spec.vpc
      name: vpc
      type: string
    - jsonPath: .status.ports
      name: port(s)
      type: string
    - jsonPath: .status.service
      name: service
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a RouterLBRule.
            properties:
              endpoints:
                description: Backend addresses; they win over the selector.
                items:
                  type: string
                type: array
              namespace:
                description: Namespace of the backends.
                type: string
              ovnEip:
                description: The OvnEip that is the VIP.
                type: string
              ports:
                description: Ports of the VIP.
                items:
                  description: A port of a rule.
                  properties:
                    name:
                      description: Name of the port.
                      type: string
                    port:
                      description: Port on the VIP.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    protocol:
                      description: TCP, UDP or SCTP.
                      type: string
                    targetPort:
                      description: Port on the backends; the same by default.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: has an unknown field; the known fields are name, port, protocol, targetPort
                    rule: "size(dyn(self)) == (has(self.name) ? 1 : 0) + (has(self.port) ? 1 : 0) + (has(self.protocol) ? 1 : 0) + (has(self.targetPort) ? 1 : 0)"
                maxItems: 32768
                type: array
              selector:
                description: key:value pairs that select backends.
                items:
                  type: string
                type: array
              sessionAffinity:
                description: None or ClientIP.
                type: string
              vpc:
                description: VPC that it serves.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are endpoints, namespace, ovnEip, ports,
                selector, sessionAffinity, vpc
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.endpoints) ? 1 : 0) + (has(spec.__namespace__) ? 1 : 0) + (has(spec.ovnEip) ? 1 : 0) + (has(spec.ports) ? 1 : 0) + (has(spec.selector) ? 1 : 0) + (has(spec.sessionAffinity) ? 1 : 0) + (has(spec.vpc) ? 1 : 0))).isSorted()"
          status:
            description: Status of a SwitchLBRule and of a RouterLBRule.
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
              ports:
                description: 53/UDP,53/TCP.
                type: string
              service:
                description: Generated Service, namespace/name.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
