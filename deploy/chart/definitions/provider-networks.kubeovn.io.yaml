# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: provider-networks.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: ProviderNetwork
    listKind: ProviderNetworkList
    plural: provider-networks
    shortNames:
    - pn
    - providernetworks
    singular: provider-network
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.defaultInterface
      name: DefaultInterface
      type: string
    - jsonPath: .status.ready
      name: Ready
      type: boolean
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          metadata:
            properties:
              name:
                maxLength: 12
                not:
                  enum:
                  - int
                type: string
            type: object
          spec:
            description: Spec of a ProviderNetwork.
            properties:
              autoCreateVlanSubinterfaces:
                description: Create a VLAN interface, such as eth1.100, that is named as the NIC but missing.
                type: boolean
              customInterfaces:
                description: NICs of particular nodes.
                items:
                  description: The NIC of some nodes.
                  properties:
                    interface:
                      description: NIC.
                      maxLength: 15
                      type: string
                      x-kubernetes-validations:
                      - message: must be an interface name without spaces or slashes
                        rule: self.matches(r'^\s*([^/\s]+)[\s,]*$')
                    nodes:
                      description: Nodes that use it.
                      items:
                        type: string
                      type: array
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: has an unknown field; the known fields are interface, nodes
                    rule: "size(dyn(self)) == (has(self.interface) ? 1 : 0) + (has(self.nodes) ? 1 : 0)"
                maxItems: 32768
                type: array
              defaultInterface:
                description: NIC on nodes that customInterfaces doesn't name.
                maxLength: 15
                type: string
                x-kubernetes-validations:
                - message: must be an interface name without spaces or slashes
                  rule: self.matches(r'^\s*([^/\s]+)[\s,]*$')
              exchangeLinkName:
                description: Swap the names of NIC and bridge.
                type: boolean
              excludeNodes:
                description: Nodes that are not on this network.
                items:
                  type: string
                type: array
              nodeSelector:
                description: Member nodes; excludeNodes is ignored then.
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
              preserveVlanInterfaces:
                description: Move the addresses and routes of the NIC's VLAN interfaces to the bridge.
                type: boolean
              vlanInterfaces:
                description: VLAN interfaces to keep working.
                items:
                  maxLength: 48
                  type: string
                  x-kubernetes-validations:
                  - message: must be INTERFACE.VLAN, such as eth1.100
                    rule: self.matches(r'^\s*([a-zA-Z0-9_-]+\.[0-9]{1,4})[\s,]*$')
                maxItems: 32768
                type: array
            required:
            - defaultInterface
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are autoCreateVlanSubinterfaces,
                customInterfaces, defaultInterface, exchangeLinkName, excludeNodes, nodeSelector,
                preserveVlanInterfaces, vlanInterfaces
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.autoCreateVlanSubinterfaces) ? 1 : 0) + (has(spec.customInterfaces) ? 1 : 0) + (has(spec.defaultInterface) ? 1 : 0) + (has(spec.exchangeLinkName) ? 1 : 0) + (has(spec.excludeNodes) ? 1 : 0) + (has(spec.nodeSelector) ? 1 : 0) + (has(spec.preserveVlanInterfaces) ? 1 : 0) + (has(spec.vlanInterfaces) ? 1 : 0))).isSorted()"
          status:
            description: Status of a ProviderNetwork.
            properties:
              conditions:
                description: Latest observations of the state of each node.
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
                    node:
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
              notReadyNodes:
                description: Member nodes that are not ready.
                items:
                  type: string
                type: array
              ready:
                description: All member nodes are ready.
                type: boolean
              readyNodes:
                description: Member nodes that are ready.
                items:
                  type: string
                type: array
              vlans:
                description: Vlans that use it.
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
