# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: vpc-nat-gateways.kubeovn.io
spec:
  group: kubeovn.io
  names:
    kind: VpcNatGateway
    listKind: VpcNatGatewayList
    plural: vpc-nat-gateways
    shortNames:
    - vpc-nat-gw
    - vpcnatgateways
    singular: vpc-nat-gateway
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.namespace
      name: Namespace
      type: string
    - jsonPath: .spec.vpc
      name: Vpc
      type: string
    - jsonPath: .spec.subnet
      name: Subnet
      type: string
    - jsonPath: .status.lanIp
      name: IPs
      type: string
    - jsonPath: .spec.replicas
      name: Replicas
      type: integer
    - jsonPath: .status.ready
      name: Ready
      type: boolean
    - jsonPath: .spec.bfd.enabled
      name: BFD
      type: boolean
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            description: Spec of a VpcNatGateway.
            properties:
              affinity:
                description: As in a pod's spec.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              annotations:
                additionalProperties:
                  type: string
                description: Annotations of the pods.
                type: object
              bfd:
                description: BFD between the replicas, so that one takes over without the controller.
                properties:
                  enabled:
                    default: false
                    description: Run BFD in the pods.
                    type: boolean
                  minRX:
                    default: 1000
                    description: Milliseconds between received packets.
                    format: int32
                    maximum: 3600000
                    minimum: 1
                    type: integer
                  minTX:
                    default: 1000
                    description: Milliseconds between sent packets.
                    format: int32
                    maximum: 3600000
                    minimum: 1
                    type: integer
                  multiplier:
                    default: 3
                    description: Missed packets that mean down.
                    format: int32
                    maximum: 255
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: has an unknown field; the known fields are enabled, minRX, minTX, multiplier
                  rule: "size(dyn(self)) == (has(self.enabled) ? 1 : 0) + (has(self.minRX) ? 1 : 0) + (has(self.minTX) ? 1 : 0) + (has(self.multiplier) ? 1 : 0)"
              bgpPasswordSecretRef:
                description: >-
                  The Secret with the TCP MD5 password. It takes precedence over
                  bgpSpeaker.password.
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
              bgpSpeaker:
                description: Announces its annotated EIPs.
                properties:
                  asn:
                    description: The gateway's AS number.
                    type: integer
                  enableGracefulRestart:
                    description: Neighbors keep the routes while the container restarts.
                    type: boolean
                  enabled:
                    description: Run BGP in the pods.
                    type: boolean
                  extraArgs:
                    description: Only --ebgp-multihop=TTL has an effect.
                    items:
                      type: string
                    type: array
                  holdTime:
                    description: Such as 30s; 90s by default.
                    x-kubernetes-int-or-string: true
                  neighbors:
                    description: Their addresses.
                    items:
                      type: string
                    type: array
                  password:
                    description: TCP MD5 password.
                    type: string
                  remoteAsn:
                    description: The neighbors' AS number.
                    type: integer
                  routerId:
                    description: An IPv4 address of the pod by default.
                    type: string
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: >-
                    has an unknown field; the known fields are asn, enableGracefulRestart, enabled,
                    extraArgs, holdTime, neighbors, password, remoteAsn, routerId
                  rule: "size(dyn(self)) == (has(self.asn) ? 1 : 0) + (has(self.enableGracefulRestart) ? 1 : 0) + (has(self.enabled) ? 1 : 0) + (has(self.extraArgs) ? 1 : 0) + (has(self.holdTime) ? 1 : 0) + (has(self.neighbors) ? 1 : 0) + (has(self.password) ? 1 : 0) + (has(self.remoteAsn) ? 1 : 0) + (has(self.routerId) ? 1 : 0)"
              externalSubnets:
                description: Subnets on external networks, at most 8. The first has the default route.
                items:
                  type: string
                type: array
              internalCIDRs:
                description: Sources whose outbound traffic takes the gateway.
                items:
                  type: string
                type: array
              internalSubnets:
                description: Subnets whose outbound traffic takes the gateway.
                items:
                  type: string
                type: array
              lanIp:
                description: Inner address; needed with one replica.
                type: string
              namespace:
                description: Namespace of the workload.
                type: string
              noDefaultEIP:
                description: Its pods take no external address of their own.
                type: boolean
              qosPolicy:
                description: QoSPolicy that limits its bandwidth.
                type: string
              replicas:
                default: 1
                description: Pods. One has the EIPs and the others stand by.
                format: int32
                minimum: 1
                type: integer
              routeFilters:
                description: >-
                  Limits the routes that bgpSpeaker learns and announces. By default it learns
                  none.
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
              routes:
                description: Routes within its pods.
                items:
                  description: A route inside the gateway pod.
                  properties:
                    cidr:
                      description: Destination.
                      type: string
                    nextHopIP:
                      description: Address, or the word gateway.
                      type: string
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: has an unknown field; the known fields are cidr, nextHopIP
                    rule: "size(dyn(self)) == (has(self.cidr) ? 1 : 0) + (has(self.nextHopIP) ? 1 : 0)"
                maxItems: 32768
                type: array
              selector:
                description: key:value pairs that select nodes.
                items:
                  type: string
                type: array
              subnet:
                description: Subnet of lanIp.
                type: string
              tolerations:
                description: As in a pod's spec.
                items:
                  properties:
                    effect:
                      type: string
                    key:
                      type: string
                    operator:
                      type: string
                    tolerationSeconds:
                      format: int64
                      type: integer
                    value:
                      type: string
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: >-
                      has an unknown field; the known fields are effect, key, operator,
                      tolerationSeconds, value
                    rule: "size(dyn(self)) == (has(self.effect) ? 1 : 0) + (has(self.key) ? 1 : 0) + (has(self.operator) ? 1 : 0) + (has(self.tolerationSeconds) ? 1 : 0) + (has(self.value) ? 1 : 0)"
                maxItems: 32768
                type: array
              vpc:
                description: VPC that it serves.
                type: string
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: >-
                has an unknown field; the known fields are affinity, annotations, bfd,
                bgpPasswordSecretRef, bgpSpeaker, externalSubnets, internalCIDRs, internalSubnets, lanIp,
                namespace, noDefaultEIP, qosPolicy, replicas, routeFilters, routes, selector,
                subnet, tolerations, vpc
              optionalOldSelf: true
              rule: "[dyn(self), dyn(dyn(oldSelf).orValue({}))].map(spec, size(spec) - ((has(spec.affinity) ? 1 : 0) + (has(spec.annotations) ? 1 : 0) + (has(spec.bfd) ? 1 : 0) + (has(spec.bgpPasswordSecretRef) ? 1 : 0) + (has(spec.bgpSpeaker) ? 1 : 0) + (has(spec.externalSubnets) ? 1 : 0) + (has(spec.internalCIDRs) ? 1 : 0) + (has(spec.internalSubnets) ? 1 : 0) + (has(spec.lanIp) ? 1 : 0) + (has(spec.__namespace__) ? 1 : 0) + (has(spec.noDefaultEIP) ? 1 : 0) + (has(spec.qosPolicy) ? 1 : 0) + (has(spec.replicas) ? 1 : 0) + (has(spec.routeFilters) ? 1 : 0) + (has(spec.routes) ? 1 : 0) + (has(spec.selector) ? 1 : 0) + (has(spec.subnet) ? 1 : 0) + (has(spec.tolerations) ? 1 : 0) + (has(spec.vpc) ? 1 : 0))).isSorted()"
          status:
            description: Status of a VpcNatGateway.
            properties:
              affinity:
                description: As in spec.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              conditions:
                description: Latest observations of the object's state.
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
              externalSubnets:
                description: As in spec.
                items:
                  type: string
                type: array
              internalCIDRs:
                description: As in spec.
                items:
                  type: string
                type: array
              internalSubnets:
                description: As in spec.
                items:
                  type: string
                type: array
              lanIp:
                description: Inner address(es).
                type: string
              qosPolicy:
                description: As in spec.
                type: string
              ready:
                description: Pods are ready.
                type: boolean
              replicas:
                description: Gateway pods.
                format: int32
                type: integer
              selector:
                description: As in spec.
                items:
                  type: string
                type: array
              tolerations:
                description: As in spec.
                items:
                  properties:
                    effect:
                      type: string
                    key:
                      type: string
                    operator:
                      type: string
                    tolerationSeconds:
                      format: int64
                      type: integer
                    value:
                      type: string
                  type: object
                type: array
              workload:
                description: The workload.
                properties:
                  apiVersion:
                    description: For instance apps/v1.
                    type: string
                  kind:
                    description: For instance Deployment.
                    type: string
                  name:
                    description: Name of the workload.
                    type: string
                  nodes:
                    description: Nodes its pods run on.
                    items:
                      type: string
                    type: array
                type: object
            type: object
            x-kubernetes-preserve-unknown-fields: true
        type: object
    served: true
    storage: true
    subresources:
      status: {}
