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
                description: Pause between attempts to connect; 5s by default.
                type: string
              ebgpMultiHop:
                description: Neighbors may be several hops away.
                type: boolean
              gracefulRestart:
                description: Neighbors keep the routes while the container restarts.
                type: boolean
              holdTime:
                description: Such as 30s; 90s by default.
                type: string
              keepaliveTime:
                description: A third of holdTime by default.
                type: string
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
              peerASN:
                description: The neighbors' AS number.
                type: integer
              routerId:
                description: An IPv4 address of the gateway pod by default.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
