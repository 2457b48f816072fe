{{/* What only Helm knows. `weir manifests` has its own definition, in cli/src/manifests/chart.rs. */}}

{{/* By version, because `helm template` lists no kinds in .Capabilities.APIVersions. */}}
{{- define "weir.servesAdmissionPolicies" -}}
{{ if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- end }}
