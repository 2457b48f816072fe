# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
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
    singular: evpn-conf
  scope: Cluster
  versions:
  - name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              routeTargets:
                description: Imported and exported, each as ASN:NUMBER or IPV4:NUMBER.
                items:
                  type: string
                type: array
              vni:
                description: The layer 3 VXLAN network identifier.
                type: integer
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
