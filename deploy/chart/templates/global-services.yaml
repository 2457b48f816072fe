{{- with .Values.interconnection }}{{ with .globalServices }}{{ if .enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weir-global-services
  namespace: {{ quote $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-global-services
rules:
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  - apiGroups: [kubeovn.io]
    resources: [subnets]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports]
    verbs: [list, watch]
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceimports]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports/status, serviceimports/status]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-global-services
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-global-services}
subjects:
  - {kind: ServiceAccount, name: weir-global-services, namespace: {{ quote $.Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weir-global-services
  namespace: {{ quote $.Release.Namespace }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [ovn-ic-config]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [weir-peers]
    verbs: [list, watch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weir-global-services
  namespace: {{ quote $.Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-global-services}
subjects:
  - {kind: ServiceAccount, name: weir-global-services, namespace: {{ quote $.Release.Namespace }}}
---
# The other clusters read this one with the token of this account.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weir-peer
  namespace: {{ quote $.Release.Namespace }}
---
apiVersion: v1
kind: Secret
metadata:
  name: weir-peer-token
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    kubernetes.io/service-account.name: weir-peer
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-peer
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-peer
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-peer}
subjects:
  - {kind: ServiceAccount, name: weir-peer, namespace: {{ quote $.Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weir-global-services
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    kubernetes.io/description: Imports the Services that connected clusters export
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app: weir-global-services
  template:
    metadata:
      labels:
        app: weir-global-services
        component: network
        type: infra
    spec:
      hostNetwork: true
      priorityClassName: system-cluster-critical
      serviceAccountName: weir-global-services
      nodeSelector:
        kubernetes.io/os: linux
        {{ include "weir.memberKey" $ }}: {{ include "weir.memberValue" $ | quote }}
      tolerations: {{ include "weir.movingTolerations" $ }}
      {{- include "weir.pullSecrets" $ | nindent 6 }}
      containers:
        - name: weir-global-services
          image: {{ include "weir.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [/kube-ovn/weir-central, global-services, "--peer-timeout={{ or .peerTimeoutSeconds 60 }}"]
          env:
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            {{- include "weir.apiServerEnv" $ | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            runAsUser: 65534
            capabilities: {drop: [ALL]}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
          resources:
            requests: {cpu: 10m, memory: 30Mi}
            # No peer can exhaust the node's memory.
            limits: {memory: 1Gi}
{{- end }}{{ end }}{{ end }}
