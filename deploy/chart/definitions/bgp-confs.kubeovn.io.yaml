# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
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
    singular: bgp-conf
  scope: Cluster
  versions:
  - name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              connectTime:
                type: string
              ebgpMultiHop:
                type: boolean
              gracefulRestart:
                type: boolean
              holdTime:
                type: string
              keepaliveTime:
                type: string
              localASN:
                type: integer
              neighbours:
                items:
                  type: string
                type: array
              password:
                type: string
              peerASN:
                type: integer
              routerId:
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
