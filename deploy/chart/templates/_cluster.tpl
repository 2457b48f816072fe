{{/* What only Helm knows. `weir manifests` has its own definition, in cli/src/manifests/chart.rs. */}}

{{/* By version, because `helm template` lists no kinds in .Capabilities.APIVersions. */}}
{{- define "weir.servesAdmissionPolicies" -}}
{{ if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- end }}

{{/* A new installation gets node certificates, and an existing one keeps what it has. `helm template` cannot tell. */}}
{{- define "weir.defaultNodeCertificates" -}}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace "ovn-databases" }}
{{- if $record }}
  {{- $record.data.nodeCertificates | default "" }}
{{- else if and (lookup "v1" "Namespace" "" "kube-system") (not (lookup "apps/v1" "DaemonSet" .Release.Namespace "ovs-ovn")) -}}
  true
{{- end }}
{{- end }}
