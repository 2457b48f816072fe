# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: evpn-confs.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: EvpnConf
    listKind: EvpnConfList
    plural: evpn-confs
    shortNames:
    - evpnconfs
    singular: evpn-conf
  scope: Cluster
  versions:
  - name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of an EvpnConf.
            properties:
              access:
                description: The gateways that may join the VPN.
                properties:
                  vpcs:
                    description: The VPCs whose gateways may use the EvpnConf; all by default.
                    items:
                      type: string
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are vpcs
                  rule: "size(dyn(self)) == (has(self.vpcs) ? 1 : 0)"
              routeTargets:
                description: Imported and exported, each as ASN:NUMBER or IPV4:NUMBER.
                items:
                  type: string
                type: array
              trustedEndpoints:
                description: >-
                  IPv4 addresses or CIDRs from which gateways accept VXLAN, besides the next hops
                  of their learned routes.
                items:
                  type: string
                maxItems: 256
                type: array
              vni:
                description: The layer 3 VXLAN network identifier.
                type: integer
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are access, routeTargets,
                trustedEndpoints, vni
              rule: "size(dyn(self)) == (has(self.access) ? 1 : 0) + (has(self.routeTargets) ? 1 : 0) + (has(self.trustedEndpoints) ? 1 : 0) + (has(self.vni) ? 1 : 0)"
        type: object
    served: true
    storage: true
