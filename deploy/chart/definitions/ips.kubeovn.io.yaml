# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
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
            description: Spec of an IP.
            properties:
              attachIps:
                description: Addresses in attachSubnets.
                items:
                  type: string
                type: array
              attachMacs:
                description: MAC addresses in attachSubnets.
                items:
                  type: string
                type: array
              attachSubnets:
                description: Further subnets, as Kube-OVN records them.
                items:
                  type: string
                type: array
              containerID:
                description: Unused.
                type: string
              ipAddress:
                description: Both addresses, comma separated.
                type: string
              macAddress:
                description: MAC address.
                type: string
              namespace:
                description: Namespace of the pod; empty for a node's port.
                type: string
              nodeName:
                description: Node of the pod.
                type: string
              podName:
                description: Pod or virtual machine; node for a node's port.
                type: string
              podType:
                description: Empty, StatefulSet or VirtualMachine.
                type: string
              subnet:
                description: Subnet of the addresses.
                type: string
              v4IpAddress:
                description: IPv4 address.
                type: string
              v6IpAddress:
                description: IPv6 address.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are attachIps, attachMacs,
                attachSubnets, containerID, ipAddress, macAddress, namespace, nodeName, podName, podType,
                subnet, v4IpAddress, v6IpAddress
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.attachIps) ? 1 : 0) + (has(spec.attachMacs) ? 1 : 0) + (has(spec.attachSubnets) ? 1 : 0) + (has(spec.containerID) ? 1 : 0) + (has(spec.ipAddress) ? 1 : 0) + (has(spec.macAddress) ? 1 : 0) + (has(spec.__namespace__) ? 1 : 0) + (has(spec.nodeName) ? 1 : 0) + (has(spec.podName) ? 1 : 0) + (has(spec.podType) ? 1 : 0) + (has(spec.subnet) ? 1 : 0) + (has(spec.v4IpAddress) ? 1 : 0) + (has(spec.v6IpAddress) ? 1 : 0))).isSorted()"
        type: object
    served: true
    storage: true
