# The controller and the node agent, with their RBAC. Rendered by
# `weir manifests`: ${NAME} is filled in, a line whose ${NAME} is empty is left out.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ovn
  namespace: kube-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-ovn-cni
  namespace: kube-system
---
# Unused by Weir; Kube-OVN's monitoring add-ons refer to it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-ovn-app
  namespace: kube-system
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:ovn
rules:
  - apiGroups: [""]
    resources: [pods, nodes, namespaces, services]
    verbs: [get, list, watch, patch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies, servicecidrs]
    verbs: [get, list, watch]
  # Workloads whose addresses are retained.
  - apiGroups: [apps]
    resources: [statefulsets, deployments]
    verbs: [get, list, watch]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances, virtualmachineinstancemigrations]
    verbs: [get, list, watch]
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [get, list, watch]
  - apiGroups: [kubeovn.io]
    resources: ["*"]
    verbs: [get, list, watch]
  - apiGroups: [kubeovn.io]
    resources: [subnets, vpcs, ips, ovn-eips]
    verbs: [create, patch, update, delete]
  - apiGroups: [kubeovn.io]
    resources: [ippools, vips, provider-networks, vlans]
    verbs: [patch, update]
  # The defaults of --network-type=vlan.
  - apiGroups: [kubeovn.io]
    resources: [provider-networks, vlans]
    verbs: [create]
  # Conditions, also on kinds that are unsupported. Vips have no status
  # subresource: theirs is written with the object.
  - apiGroups: [kubeovn.io]
    resources: ["*/status", vips]
    verbs: [patch, update]
  # Owner references that block deletion.
  - apiGroups: [kubeovn.io]
    resources: ["*/finalizers"]
    verbs: [update]
  - apiGroups: ["", events.k8s.io]
    resources: [events]
    verbs: [create, patch, update]
  # Authorizes metrics requests with --secure-serving.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ovn
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:ovn
subjects:
  - kind: ServiceAccount
    name: ovn
    namespace: kube-system
---
# Leader election.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ovn
  namespace: kube-system
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create, get, list, watch, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ovn
  namespace: kube-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ovn
subjects:
  - kind: ServiceAccount
    name: ovn
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:kube-ovn-cni
rules:
  - apiGroups: [kubeovn.io]
    resources: [subnets, ips, vlans, provider-networks, ovn-eips]
    verbs: [get, list, watch]
  # Reports that the node's external port is ready.
  - apiGroups: [kubeovn.io]
    resources: [ovn-eips/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [pods, services, configmaps]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [nodes, nodes/status]
    verbs: [get, list, watch, patch]
  - apiGroups: [networking.k8s.io]
    resources: [servicecidrs]
    verbs: [get, list, watch]
  - apiGroups: ["", events.k8s.io]
    resources: [events]
    verbs: [create, patch, update]
  # Authorizes metrics requests with --secure-serving.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kube-ovn-cni
  namespace: kube-system
rules:
  # Provider network errors are annotated on the daemon's pod.
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kube-ovn-cni
  namespace: kube-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: kube-ovn-cni
subjects:
  - kind: ServiceAccount
    name: kube-ovn-cni
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kube-ovn-cni
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:kube-ovn-cni
subjects:
  - kind: ServiceAccount
    name: kube-ovn-cni
    namespace: kube-system
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-controller
  namespace: kube-system
  labels:
    app: kube-ovn-controller
spec:
  selector:
    app: kube-ovn-controller
  ports:
    - name: metrics
      port: 10660
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-cni
  namespace: kube-system
  labels:
    app: kube-ovn-cni
spec:
  selector:
    app: kube-ovn-cni
  ports:
    - name: metrics
      port: 10665
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kube-ovn-controller
  namespace: kube-system
  annotations:
    kubernetes.io/description: Weir's cluster controller
spec:
  replicas: ${REPLICAS}
  selector:
    matchLabels:
      app: kube-ovn-controller
  strategy:
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 100%
    type: RollingUpdate
  template:
    metadata:
      labels:
        app: kube-ovn-controller
        component: network
        type: infra
    spec:
      hostNetwork: true
      priorityClassName: system-cluster-critical
      serviceAccountName: ovn
      # Ample time to finish writes and release the Lease.
      terminationGracePeriodSeconds: 20
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - effect: NoSchedule
          operator: Exists
        - effect: NoExecute
          operator: Exists
        - key: CriticalAddonsOnly
          operator: Exists
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions:
                  - {key: kube-ovn/role, operator: In, values: [master]}
        # Host network ports allow only one replica per node.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels:
                  app: kube-ovn-controller
              topologyKey: kubernetes.io/hostname
      containers:
        - name: kube-ovn-controller
          image: "${IMAGE}"
          imagePullPolicy: IfNotPresent
          command: ["/kube-ovn/kube-ovn-controller"]
          args:
            - "--default-ls=ovn-default"
            - "--default-cidr=${POD_CIDR}"
            - "--default-gateway=${POD_GATEWAY}"
            - "--node-switch-cidr=${JOIN_CIDR}"
            - "--service-cluster-ip-range=${SVC_CIDR}"
            - "--network-type=${TUNNEL_TYPE}"
            - "${CONTROLLER_ARGS}"
          env:
            - {name: KUBERNETES_SERVICE_HOST, value: "${API_HOST}"}
            - {name: KUBERNETES_SERVICE_PORT, value: "${API_PORT}"}
            - {name: OVN_DB_IPS, value: "${OVN_DB_IPS}"}
            - {name: OVN_NB_ADDR, value: "${NB_ADDR}"}
            - {name: OVN_SB_ADDR, value: "${SB_ADDR}"}
            - {name: ENABLE_BIND_LOCAL_IP, value: "true"}
            - {name: WEIR_LOG, value: "${LOG}"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
          ports:
            - {name: metrics, containerPort: 10660, protocol: TCP}
          securityContext:
            runAsUser: 65534
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          resources:
            requests: {cpu: 100m, memory: 100Mi}
          readinessProbe:
            httpGet: {port: 10660, path: /readyz}
            periodSeconds: 3
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {port: 10660, path: /livez}
            initialDelaySeconds: 10
            periodSeconds: 10
            failureThreshold: 5
            timeoutSeconds: 5
          volumeMounts:
            # The socket of `weir status`.
            - {name: run, mountPath: /run/kube-ovn}
      volumes:
        - name: run
          emptyDir: {}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-ovn-cni
  namespace: kube-system
  annotations:
    kubernetes.io/description: Weir's node agent
spec:
  selector:
    matchLabels:
      app: kube-ovn-cni
  updateStrategy:
    type: RollingUpdate
  template:
    metadata:
      labels:
        app: kube-ovn-cni
        component: network
        type: infra
    spec:
      hostNetwork: true
      hostPID: true
      priorityClassName: system-node-critical
      serviceAccountName: kube-ovn-cni
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      initContainers:
        # Plugins and kernel settings. The configuration that makes the node Ready
        # is installed by the agent, when it can serve.
        - name: install-cni
          image: "${IMAGE}"
          imagePullPolicy: IfNotPresent
          command: ["/kube-ovn/kube-ovn-daemon", "--install-cni-config"]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
          securityContext:
            # Writes kernel settings of the node.
            privileged: true
            runAsUser: 0
          volumeMounts:
            - {name: cni-bin, mountPath: /opt/cni/bin}
            - {name: cni-conf, mountPath: /etc/cni/net.d}
      containers:
        - name: cni-server
          image: "${IMAGE}"
          imagePullPolicy: IfNotPresent
          command: ["/kube-ovn/kube-ovn-daemon"]
          args:
            - "--iface=${IFACE}"
            - "--dpdk-tunnel-iface=${DPDK_TUNNEL_IFACE}"
            - "--network-type=${TUNNEL_TYPE}"
            - "--mtu=${MTU}"
            - "--service-cluster-ip-range=${SVC_CIDR}"
            - "--kubelet-dir=${KUBELET_DIR}"
            - "${DAEMON_ARGS}"
          env:
            - {name: KUBERNETES_SERVICE_HOST, value: "${API_HOST}"}
            - {name: KUBERNETES_SERVICE_PORT, value: "${API_PORT}"}
            - {name: OVN_DB_IPS, value: "${OVN_DB_IPS}"}
            - {name: ENABLE_BIND_LOCAL_IP, value: "true"}
            - {name: WEIR_LOG, value: "${LOG}"}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            - {name: DBUS_SYSTEM_BUS_ADDRESS, value: "unix:path=/run/dbus/system_bus_socket"}
          ports:
            - {name: metrics, containerPort: 10665, protocol: TCP}
          securityContext:
            # Enters the network namespaces of pods and writes kernel settings there.
            privileged: true
            runAsUser: 0
          resources:
            requests: {cpu: 100m, memory: 100Mi}
          readinessProbe:
            httpGet: {port: 10665, path: /readyz}
            periodSeconds: 3
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {port: 10665, path: /livez}
            initialDelaySeconds: 30
            periodSeconds: 10
            failureThreshold: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: ovs-run, mountPath: /run/openvswitch}
            - {name: ovn-run, mountPath: /run/ovn}
            - {name: kube-ovn-run, mountPath: /run/kube-ovn}
            - {name: ovs-etc, mountPath: /etc/openvswitch, readOnly: true}
            - {name: netns, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: cni-bin, mountPath: /opt/cni/bin}
            - {name: cni-conf, mountPath: /etc/cni/net.d}
            - {name: xtables-lock, mountPath: /run/xtables.lock}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
            # NetworkManager, where a node has it.
            - {name: dbus, mountPath: /run/dbus, readOnly: true}
      volumes:
        - name: ovs-run
          hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}
        - name: ovn-run
          hostPath: {path: /run/ovn, type: DirectoryOrCreate}
        - name: kube-ovn-run
          hostPath: {path: /run/kube-ovn, type: DirectoryOrCreate}
        - name: ovs-etc
          hostPath: {path: /etc/origin/openvswitch, type: DirectoryOrCreate}
        - name: netns
          hostPath: {path: /run/netns, type: DirectoryOrCreate}
        - name: cni-bin
          hostPath: {path: "${CNI_BIN_DIR}", type: DirectoryOrCreate}
        - name: cni-conf
          hostPath: {path: "${CNI_CONF_DIR}", type: DirectoryOrCreate}
        - name: xtables-lock
          hostPath: {path: /run/xtables.lock, type: FileOrCreate}
        - name: modules
          hostPath: {path: /lib/modules, type: DirectoryOrCreate}
        - name: dbus
          hostPath: {path: /run/dbus, type: DirectoryOrCreate}
