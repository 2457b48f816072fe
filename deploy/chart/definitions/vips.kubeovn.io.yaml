# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: vips.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: Vip
    listKind: VipList
    plural: vips
    shortNames:
    - vip
    singular: vip
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.namespace
      name: Namespace
      type: string
    - jsonPath: .status.v4ip
      name: V4IP
      type: string
    - jsonPath: .status.v6ip
      name: V6IP
      type: string
    - jsonPath: .status.mac
      name: Mac
      type: string
    - jsonPath: .spec.subnet
      name: Subnet
      type: string
    - jsonPath: .status.type
      name: Type
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              attachSubnets:
                items:
                  type: string
                type: array
              macAddress:
                type: string
              namespace:
                description: Namespace whose pods may carry it.
                type: string
              selector:
                description: key:value pairs that select pods.
                items:
                  type: string
                type: array
              subnet:
                type: string
              type:
                description: Empty, switch_lb_vip or kube_host_vm_vip.
                type: string
              v4ip:
                type: string
              v6ip:
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
          status:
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
              mac:
                type: string
              selector:
                items:
                  type: string
                type: array
              type:
                type: string
              v4ip:
                type: string
              v6ip:
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
