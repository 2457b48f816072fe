{{/* The values in the one spelling that the programs read. */}}

{{/* A keyword in lower case. The values of an earlier release may lack it. */}}
{{- define "weir.keyword" -}}
{{ with . }}{{ trim . | lower }}{{ end }}
{{- end }}

{{/* Comma-separated text without blanks around its entries. */}}
{{- define "weir.tidy" -}}
{{ regexReplaceAll `\s*,\s*` (trim .) "," }}
{{- end }}

{{- define "weir.commaList" -}}
{{ with . }}{{ include "weir.tidy" (join "," .) }}{{ end }}
{{- end }}

{{/* The controller's flag takes ranges only as A..B. */}}
{{- define "weir.excludeIPs" -}}
{{ regexReplaceAll `\s*(-|\.\.)\s*` (include "weir.commaList" .Values.networking.excludeIPs) ".." }}
{{- end }}

{{/* "true" or empty. */}}
{{- define "weir.underlay" -}}
{{ if eq (include "weir.keyword" .Values.networking.mode) "underlay" }}true{{ end }}
{{- end }}
