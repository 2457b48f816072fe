apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-ovn-cni
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:kube-ovn-cni
rules:
  - apiGroups: [kubeovn.io]
    resources: [subnets, ips, vlans, provider-networks, ovn-eips]
    verbs: [get, list, watch]
  # To move long-lived flows, and to bring back the replies of rerouted pods.
  - apiGroups: [kubeovn.io]
    resources: [ovn-fips, ovn-snat-rules, ovn-dnat-rules, switch-lb-rules, vpc-nat-gateways, vpc-egress-gateways]
    verbs: [list, watch]
  # The addresses of LoadBalancer Services.
  - apiGroups: [kubeovn.io]
    resources: [vips]
    verbs: [list, watch]
  - apiGroups: [kubeovn.io]
    resources: [host-firewalls]
    verbs: [list, watch]
  # The addresses of the domain names in policies.
  - apiGroups: [kubeovn.io]
    resources: [dnsnameresolvers]
    verbs: [get, list, watch]
  - apiGroups: [kubeovn.io]
    resources: [dnsnameresolvers/status]
    verbs: [patch]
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
  # Flow records belong to a namespace's UID, and metrics hide names while a namespace is restricted. Its pods
  # get no vhost-user ports or virtual functions.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get, list, watch]
  # For UDP flows and the kube-proxy replacement.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  - apiGroups: ["", events.k8s.io]
    resources: [events]
    verbs: [create, patch, update]
  # Authorizes metrics requests.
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
  namespace: {{ quote .Release.Namespace }}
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
  namespace: {{ quote .Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: kube-ovn-cni
subjects:
  - kind: ServiceAccount
    name: kube-ovn-cni
    namespace: {{ quote .Release.Namespace }}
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
    namespace: {{ quote .Release.Namespace }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-cni
  namespace: {{ quote .Release.Namespace }}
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
kind: DaemonSet
metadata:
  name: kube-ovn-cni
  namespace: {{ quote .Release.Namespace }}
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
      {{- with include "weir.cniConfiguration" . }}
      annotations:
        ovn.kubernetes.io/cni-configuration: {{ quote . }}
      {{- end }}
    spec:
      hostNetwork: true
      hostPID: true
      priorityClassName: system-node-critical
      serviceAccountName: kube-ovn-cni
      nodeSelector:
        kubernetes.io/os: linux
      tolerations: {{ toJson .Values.agent.tolerations }}
      {{- include "weir.pullSecrets" . | nindent 6 }}
      initContainers:
        # Plugins and kernel settings. The configuration that makes the node Ready
        # is installed by the agent, when it can serve.
        - name: install-cni
          image: {{ include "weir.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: ["/kube-ovn/kube-ovn-daemon", "--install-cni-config"]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
          securityContext:
            # Writes kernel settings of the node.
            privileged: true
            runAsUser: 0
          resources: {{ toJson .Values.agent.resources }}
          volumeMounts:
            - {name: cni-bin, mountPath: /opt/cni/bin}
            - {name: cni-conf, mountPath: /etc/cni/net.d}
      containers:
        - name: cni-server
          image: {{ include "weir.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: ["/kube-ovn/kube-ovn-daemon"]
          args:
            {{- with trim .Values.networking.tunnelInterface }}
            - {{ print "--iface=" . | quote }}
            {{- end }}
            {{- with trim .Values.networking.tunnelBridge }}
            - {{ print "--dpdk-tunnel-iface=" . | quote }}
            {{- end }}
            - "--mtu={{ .Values.networking.mtu }}"
            {{- include "weir.networkArgs" . | nindent 12 }}
            {{- include "weir.agentPathArgs" . | nindent 12 }}
            {{- with .Values.agent.cniConfName }}
            - {{ print "--cni-conf-name=" . | quote }}
            {{- end }}
            {{- if include "weir.cniConfiguration" . }}
            - --cni-conf-file=/etc/weir-cni/conflist
            {{- end }}
            {{- if .Values.agent.kubeProxyReplacement }}
            - --kube-proxy-replacement=true
            {{- end }}
            {{- if gt (int (or .Values.ovn.relays 0)) 1 }}
            - --refused-tcp-ports=6650-6656
            {{- end }}
            {{- range .Values.agent.extraArgs }}
            - {{ toJson . }}
            {{- end }}
          env:
            {{- include "weir.apiServerEnv" . | nindent 12 }}
            {{- with .Values.flows }}{{ if .enabled }}
            - {name: WEIR_FLOWS, value: "true"}
            - {name: WEIR_FLOW_COLLECTORS, value: {{ include "weir.commaList" .collectors | quote }}}
            {{- end }}{{ end }}
            - {name: ENABLE_BIND_LOCAL_IP, value: "true"}
            - {name: WEIR_LOG, value: {{ quote .Values.logLevel }}}
            {{- with include "weir.keyword" .Values.logFormat }}
            - {name: WEIR_LOG_FORMAT, value: {{ quote . }}}
            {{- end }}
            {{- with .Values.agent.domainMinTTL }}
            - {name: WEIR_DOMAIN_MIN_TTL, value: {{ quote . }}}
            {{- end }}
            {{- with .Values.ovn.clientNamespaces }}
            - {name: WEIR_DATABASE_CLIENTS, value: {{ include "weir.commaList" . | quote }}}
            {{- end }}
            {{- with .Values.networking.previousPodCIDRs }}
            - {name: WEIR_PREVIOUS_POD_CIDRS, value: {{ include "weir.commaList" . | quote }}}
            {{- end }}
            {{- with .Values.agent.clusterDNS }}
            - {name: WEIR_CLUSTER_DNS, value: {{ include "weir.commaList" . | quote }}}
            {{- end }}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            - {name: DBUS_SYSTEM_BUS_ADDRESS, value: "unix:path=/run/dbus/system_bus_socket"}
            {{- include "weir.nodeCertificatesEnv" . | nindent 12 }}
            {{- range .Values.agent.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 10665, protocol: TCP}
          securityContext:
            # Enters the network namespaces of pods and writes kernel settings there.
            privileged: true
            runAsUser: 0
          resources: {{ toJson .Values.agent.resources }}
          readinessProbe:
            httpGet: {port: 10665, path: /readyz}
            periodSeconds: 3
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {port: 10665, path: /livez}
            initialDelaySeconds: 30
            periodSeconds: 10
            failureThreshold: 6
            # A node that is short of CPU answers late.
            timeoutSeconds: 60
          volumeMounts:
            {{- include "weir.agentMounts" . | nindent 12 }}
            {{- if include "weir.cniConfiguration" . }}
            - {name: cni-chain, mountPath: /etc/weir-cni, readOnly: true}
            {{- end }}
      volumes:
        {{- include "weir.agentVolumes" . | nindent 8 }}
        {{- if include "weir.cniConfiguration" . }}
        - name: cni-chain
          downwardAPI:
            items:
              - {path: conflist, fieldRef: {fieldPath: "metadata.annotations['ovn.kubernetes.io/cni-configuration']"}}
        {{- end }}
