# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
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
              rule: '[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.name) ? 1 : 0))).isSorted()'
          status:
            properties:
              resolvedNames:
                items:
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
                    dnsName:
                      maxLength: 254
                      type: string
                    resolutionFailures:
                      format: int32
                      type: integer
                    resolvedAddresses:
                      items:
                        properties:
                          ip:
                            type: string
                          lastLookupTime:
                            type: string
                          ttlSeconds:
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
