# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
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
    - hostfirewalls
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
            description: Spec of a HostFirewall.
            properties:
              audit:
                description: Report what it would deny, and deny nothing.
                type: boolean
              close:
                description: "The groups of built-in ports that only the rules open: SSH, Kubernetes or Weir."
                items:
                  maxLength: 24
                  type: string
                  x-kubernetes-validations:
                  - message: "must be one of: SSH, Kubernetes, Weir"
                    rule: self.matches(r'^\s*((?i)SSH|Kubernetes|Weir)[\s,]*$')
                maxItems: 3
                type: array
                x-kubernetes-list-type: set
              ingress:
                description: The connections that it allows.
                items:
                  description: >-
                    Connections from any of the sources to any of the ports. An empty list matches
                    everything.
                  properties:
                    from:
                      description: Addresses, CIDRs and ranges; any source by default.
                      items:
                        maxLength: 82
                        type: string
                        x-kubernetes-validations:
                        - message: must be an address, a CIDR or a range FIRST-LAST
                          rule: "!self.matches('[g-zG-Z]')"
                      maxItems: 1024
                      type: array
                    ports:
                      description: All protocols and ports by default.
                      items:
                        description: A port, a range, or a protocol without ports.
                        properties:
                          endPort:
                            description: The last port of the range.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          port:
                            description: The port, or the first of a range. Only TCP, UDP and SCTP have one.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          protocol:
                            default: TCP
                            description: >-
                              TCP, UDP, SCTP, AH, ESP, GRE, IPIP, OSPF, PIM, VRRP, or the number of an IP
                              protocol in quotes.
                            maxLength: 24
                            type: string
                            x-kubernetes-validations:
                            - message: "must be one of: TCP, UDP, SCTP, AH, ESP, GRE, IPIP, OSPF, PIM, VRRP, or the number of an IP protocol in quotes"
                              rule: >-
                                self.matches(r'^\s*((?i)TCP|UDP|SCTP|AH|ESP|GRE|IPIP|OSPF|PIM|VRRP|[1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-5])[\s,]*$')
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - message: port is required for TCP, UDP and SCTP, and not allowed for other protocols
                          rule: >-
                            has(self.port) ==
                            self.protocol.matches('(?i)^[[:space:],]*(tcp|udp|sctp|6|17|132)?[[:space:],]*$')
                        - message: endPort must not be below port
                          rule: "!has(self.endPort) || has(self.port) && self.endPort >= self.port"
                        - message: has an unknown field; the known fields are endPort, port, protocol
                          rule: "size(dyn(self)) == (has(self.endPort) ? 1 : 0) + (has(self.port) ? 1 : 0) + (has(self.protocol) ? 1 : 0)"
                      maxItems: 64
                      type: array
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: has an unknown field; the known fields are from, ports
                    rule: "size(dyn(self)) == (has(self.from) ? 1 : 0) + (has(self.ports) ? 1 : 0)"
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
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are audit, close, ingress, nodePorts,
                nodeSelector
              rule: "size(dyn(self)) == (has(self.audit) ? 1 : 0) + (has(self.close) ? 1 : 0) + (has(self.ingress) ? 1 : 0) + (has(self.nodePorts) ? 1 : 0) + (has(self.nodeSelector) ? 1 : 0)"
          status:
            description: Status of a HostFirewall.
            properties:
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
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
