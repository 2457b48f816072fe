{{/*
A Job that runs `weir` under a service account of its own. Takes a dict of root, name, args and rules (cluster and
namespace), and optionally hook (Helm's events) and suffix (of the Job's name).
*/}}
{{- define "weir.job" -}}
{{- $namespace := .root.Release.Namespace -}}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .name }}
  namespace: {{ quote $namespace }}
  {{- include "weir.jobAccountAnnotations" . | nindent 2 }}
{{- range $kind, $rules := dict "ClusterRole" .rules.cluster "Role" .rules.namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $.name }}
  {{- if eq $kind "Role" }}
  namespace: {{ quote $namespace }}
  {{- end }}
  {{- include "weir.jobAccountAnnotations" $ | nindent 2 }}
rules: {{ toJson $rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $.name }}
  {{- if eq $kind "Role" }}
  namespace: {{ quote $namespace }}
  {{- end }}
  {{- include "weir.jobAccountAnnotations" $ | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $.name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $.name }}, namespace: {{ quote $namespace }}}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .name }}{{ .suffix | default "" }}
  namespace: {{ quote $namespace }}
  {{- with .hook }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
  {{- end }}
spec:
  backoffLimit: 1
  template:
    metadata:
      labels:
        app: {{ .name }}
    spec:
      hostNetwork: true
      restartPolicy: Never
      # As PID 1, weir would ignore SIGTERM, and go on after the Job is deleted.
      shareProcessNamespace: true
      priorityClassName: system-cluster-critical
      serviceAccountName: {{ .name }}
      nodeSelector:
        kubernetes.io/os: linux
        {{- if not (include "weir.external" .root) }}
        # Root on its node can use its token, and the members are trusted anyway.
        {{ include "weir.memberKey" .root }}: {{ include "weir.memberValue" .root | quote }}
        {{- end }}
      # Any node but an unreachable one.
      tolerations:
        - {effect: NoSchedule, operator: Exists}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: node.kubernetes.io/not-ready, operator: Exists}
        # Matches no taint, but keeps the API server from adding its default toleration for this key.
        - {key: node.kubernetes.io/unreachable, effect: NoExecute, value: never}
      {{- include "weir.pullSecrets" .root | nindent 6 }}
      containers:
        - name: weir
          image: {{ include "weir.image" .root | quote }}
          imagePullPolicy: {{ .root.Values.image.pullPolicy }}
          command: ["/kube-ovn/weir"]
          args: {{ toJson .args }}
          env:
            - {name: KUBE_OVN_NS, value: {{ quote $namespace }}}
            {{- include "weir.apiServerEnv" .root | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            runAsUser: 65534
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          resources:
            requests: {cpu: 10m, memory: 32Mi}
{{- end }}

{{- define "weir.jobAccountAnnotations" -}}
{{- with .hook -}}
annotations:
  helm.sh/hook: {{ . }}
  helm.sh/hook-weight: "-1"
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- end }}
