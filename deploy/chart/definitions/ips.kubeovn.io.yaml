# Generated from crds/src/schema by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ips.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: IP
    listKind: IPList
    plural: ips
    shortNames:
    - ip
    singular: ip
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.v4IpAddress
      name: V4IP
      type: string
    - jsonPath: .spec.v6IpAddress
      name: V6IP
      type: string
    - jsonPath: .spec.macAddress
      name: Mac
      type: string
    - jsonPath: .spec.nodeName
      name: Node
      type: string
    - jsonPath: .spec.subnet
      name: Subnet
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              attachIps:
                items:
                  type: string
                type: array
              attachMacs:
                items:
                  type: string
                type: array
              attachSubnets:
                items:
                  type: string
                type: array
              containerID:
                type: string
              ipAddress:
                description: Both addresses, comma separated.
                type: string
              macAddress:
                type: string
              namespace:
                type: string
              nodeName:
                type: string
              podName:
                description: Pod or virtual machine; node for a node's port.
                type: string
              podType:
                description: Empty, StatefulSet or VirtualMachine.
                type: string
              subnet:
                type: string
              v4IpAddress:
                type: string
              v6IpAddress:
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
