# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: bgp-confs.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: BgpConf
    listKind: BgpConfList
    plural: bgp-confs
    shortNames:
    - bgpconfs
    singular: bgp-conf
  scope: Cluster
  versions:
  - name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a BgpConf.
            properties:
              access:
                description: The gateways and nodes that may use these neighbors.
                properties:
                  nodeSelector:
                    description: The nodes whose speakers use the BgpConf; none by default.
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
                  vpcs:
                    description: >-
                      The VPCs whose gateways may use the BgpConf. The default is all, or none if
                      nodeSelector is set.
                    items:
                      type: string
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are nodeSelector, vpcs
                  rule: "size(dyn(self)) == (has(self.nodeSelector) ? 1 : 0) + (has(self.vpcs) ? 1 : 0)"
              connectTime:
                description: Pause between attempts to connect; 5s by default.
                x-kubernetes-int-or-string: true
              ebgpMultiHop:
                description: Neighbors may be several hops away.
                type: boolean
              gracefulRestart:
                description: Neighbors keep the routes while the container restarts.
                type: boolean
              holdTime:
                description: Such as 30s; 90s by default.
                x-kubernetes-int-or-string: true
              keepaliveTime:
                description: A third of holdTime by default.
                x-kubernetes-int-or-string: true
              localASN:
                description: The own AS number.
                type: integer
              neighbours:
                description: Their addresses, at most 32.
                items:
                  type: string
                type: array
              password:
                description: TCP MD5 password, of up to 80 characters without spaces.
                type: string
              passwordSecretRef:
                description: The Secret with the TCP MD5 password. It takes precedence over password.
                properties:
                  key:
                    description: The key in the Secret; password by default.
                    type: string
                  name:
                    description: The name of a Secret in the namespace of the pods that run BGP.
                    type: string
                required:
                - name
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are key, name
                  rule: "size(dyn(self)) == (has(self.key) ? 1 : 0) + (has(self.name) ? 1 : 0)"
              peerASN:
                description: The neighbors' AS number.
                type: integer
              routeFilters:
                description: Limits the routes that gateways learn and announce.
                properties:
                  export:
                    description: Only prefixes within these CIDRs are announced. An empty list lets none pass.
                    items:
                      type: string
                    maxItems: 256
                    type: array
                  import:
                    description: Only routes within these CIDRs are learned. An empty list lets none pass.
                    items:
                      type: string
                    maxItems: 256
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are export, import
                  rule: "size(dyn(self)) == (has(self.export) ? 1 : 0) + (has(self.__import__) ? 1 : 0)"
              routerId:
                description: An IPv4 address of the gateway pod by default.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are access, connectTime, ebgpMultiHop,
                gracefulRestart, holdTime, keepaliveTime, localASN, neighbours, password,
                passwordSecretRef, peerASN, routeFilters, routerId
              rule: "size(dyn(self)) == (has(self.access) ? 1 : 0) + (has(self.connectTime) ? 1 : 0) + (has(self.ebgpMultiHop) ? 1 : 0) + (has(self.gracefulRestart) ? 1 : 0) + (has(self.holdTime) ? 1 : 0) + (has(self.keepaliveTime) ? 1 : 0) + (has(self.localASN) ? 1 : 0) + (has(self.neighbours) ? 1 : 0) + (has(self.password) ? 1 : 0) + (has(self.passwordSecretRef) ? 1 : 0) + (has(self.peerASN) ? 1 : 0) + (has(self.routeFilters) ? 1 : 0) + (has(self.routerId) ? 1 : 0)"
        type: object
    served: true
    storage: true
