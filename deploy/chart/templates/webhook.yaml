{{- /* The values of an earlier release, which `--reuse-values` keeps, have no `webhook`. */ -}}
{{- with .Values.webhook }}
{{- if .enabled }}
# The leading controller registers itself, and makes this role the owner of both configurations.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-webhook
rules:
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
    resourceNames: [weir-webhook]
    verbs: [get, create, patch]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [clusterroles]
    resourceNames: [weir-webhook]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-webhook
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-webhook}
subjects:
  - {kind: ServiceAccount, name: ovn, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
{{- end }}
