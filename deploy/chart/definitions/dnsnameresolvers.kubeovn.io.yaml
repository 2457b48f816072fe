# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dnsnameresolvers.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: DNSNameResolver
    listKind: DNSNameResolverList
    plural: dnsnameresolvers
    shortNames:
    - dnr
    singular: dnsnameresolver
  scope: Cluster
  versions:
  - name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a DNSNameResolver.
            properties:
              name:
                description: Name with a trailing dot, may begin with *.
                maxLength: 254
                type: string
                x-kubernetes-validations:
                - message: must be a lower-case domain name with a trailing dot
                  rule: self.matches(r'^\s*((\*\.)?([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?\.){2,})[\s,]*$')
                - message: This field is immutable.
                  rule: self == oldSelf
            required:
            - name
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: has an unknown field; the known fields are name
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.name) ? 1 : 0))).isSorted()"
          status:
            description: Status of a DNSNameResolver, written by an external resolver.
            properties:
              resolvedNames:
                description: Names that match.
                items:
                  description: A name and its addresses.
                  properties:
                    conditions:
                      description: "Latest observations of the object's state: Degraded."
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
                    dnsName:
                      description: Name.
                      maxLength: 254
                      type: string
                    resolutionFailures:
                      description: Failures in a row.
                      format: int32
                      type: integer
                    resolvedAddresses:
                      description: Addresses.
                      items:
                        description: An address of a name.
                        properties:
                          ip:
                            description: Address.
                            type: string
                          lastLookupTime:
                            description: The time of the last lookup, in RFC 3339.
                            type: string
                          ttlSeconds:
                            description: Seconds for which the address is valid.
                            format: int32
                            type: integer
                        required:
                        - ip
                        - ttlSeconds
                        - lastLookupTime
                        type: object
                      type: array
                  required:
                  - dnsName
                  - resolvedAddresses
                  type: object
                type: array
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
