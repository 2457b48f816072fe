{{- if .Values.monitoring.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-ovn-pinger
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kube-ovn-pinger
  namespace: {{ quote .Release.Namespace }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kube-ovn-pinger
  namespace: {{ quote .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: kube-ovn-pinger}
subjects:
  - {kind: ServiceAccount, name: kube-ovn-pinger, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weir-monitor
  namespace: {{ quote .Release.Namespace }}
---
# While a namespace is restricted, only authorized clients get the names in the metrics.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-monitor
rules:
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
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
  name: weir-monitor
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-monitor}
subjects:
  - {kind: ServiceAccount, name: kube-ovn-pinger, namespace: {{ quote .Release.Namespace }}}
  - {kind: ServiceAccount, name: weir-monitor, namespace: {{ quote .Release.Namespace }}}
{{- $names := list "kube-ovn-pinger" "kube-ovn-monitor" }}
{{- /* The monitor reads the files and sockets of each member. */}}
{{- if or (include "weir.claim" .) (include "weir.external" .) }}{{ $names = list "kube-ovn-pinger" }}{{ end }}
{{- range $name := $names }}
{{- $pinger := eq $name "kube-ovn-pinger" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    app: {{ $name }}
spec:
  selector:
    app: {{ $name }}
  ports:
    - {name: metrics, port: {{ if $pinger }}8080{{ else }}10661{{ end }}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
spec:
  selector:
    matchLabels:
      app: {{ $name }}
  template:
    metadata:
      labels:
        app: {{ $name }}
        component: network
        type: infra
    spec:
      {{- if $pinger }}
      serviceAccountName: kube-ovn-pinger
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: {{ toJson $.Values.agent.tolerations }}
      {{- else }}
      hostNetwork: true
      serviceAccountName: weir-monitor
      nodeSelector: {kubernetes.io/os: linux, {{ include "weir.memberKey" $ }}: {{ include "weir.memberValue" $ | quote }}}
      tolerations: {{ toJson $.Values.central.tolerations }}
      {{- end }}
      {{- include "weir.pullSecrets" $ | nindent 6 }}
      containers:
        - name: {{ $name }}
          image: {{ include "weir.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          {{- if $pinger }}
          command: [/kube-ovn/weir-monitor, pinger]
          args: {{ toJson $.Values.monitoring.pingerArgs }}
          {{- else }}
          command: [/kube-ovn/weir-monitor, ovn]
          {{- end }}
          env:
            {{- if not $pinger }}{{ include "weir.apiServerEnv" $ | nindent 12 }}{{ end }}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          securityContext:
            # The daemons' sockets belong to root.
            runAsUser: 0
            seLinuxOptions: {type: spc_t}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE{{ if $pinger }}, NET_RAW{{ end }}]}
          resources: {{ toJson $.Values.monitoring.resources }}
          readinessProbe:
            httpGet: {path: /metrics, port: {{ if $pinger }}8080{{ else }}10661{{ end }}}
            timeoutSeconds: 3
          volumeMounts:
            - {name: ovn-run, mountPath: /run/ovn, readOnly: true}
            {{- if $pinger }}
            - {name: ovs-run, mountPath: /run/openvswitch, readOnly: true}
            {{- end }}
            - {name: data, mountPath: /etc/{{ if $pinger }}openvswitch{{ else }}ovn{{ end }}, readOnly: true}
      volumes:
        - name: ovn-run
          hostPath: {path: {{ quote $.Values.hostPaths.ovnRun }}}
        {{- if $pinger }}
        - name: ovs-run
          hostPath: {path: {{ quote $.Values.hostPaths.ovsRun }}}
        - name: data
          hostPath: {path: {{ quote $.Values.hostPaths.ovsData }}}
        {{- else }}
        - name: data
          hostPath: {path: {{ quote $.Values.hostPaths.ovnData }}}
        {{- end }}
{{- end }}
{{- end }}
