{{/*
`weir manifests` renders this chart too, except for _cluster.tpl, crds.yaml, prometheus.yaml and the hooks.
It knows only the functions in cli/src/manifests/functions.rs, and only .Values and .Release.Namespace.
*/}}

{{- define "weir.image" -}}
{{ trim .Values.image.repository }}{{ with trim .Values.image.tag }}:{{ . }}{{ end }}
{{- end }}

{{- define "weir.dpdkImage" -}}
{{ or (trim (or .Values.dpdk.image "")) (print (include "weir.image" .) "-dpdk") }}
{{- end }}

{{- define "weir.pullSecrets" -}}
{{- with .Values.image.pullSecrets -}}
imagePullSecrets:
{{- range . }}
  - name: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "weir.apiServerEnv" -}}
{{- if trim .Values.apiServer.host -}}
- {name: KUBERNETES_SERVICE_HOST, value: {{ trim .Values.apiServer.host | quote }}}
- {name: KUBERNETES_SERVICE_PORT, value: {{ quote .Values.apiServer.port }}}
{{- end }}
{{- end }}

{{/* These are "true" or empty. */}}
{{- define "weir.ipsec" -}}
{{- with .Values.ipsec }}{{ if .enabled }}true{{ end }}{{ end }}
{{- end }}

{{- define "weir.tls" -}}
{{- if or .Values.tls.enabled (not (include "weir.external" .)) }}true{{ end }}
{{- end }}

{{- define "weir.nodeCertificates" -}}
{{- if not (include "weir.external" .) }}true{{ end }}
{{- end }}

{{- define "weir.tlsEnv" -}}
- {name: ENABLE_SSL, value: {{ or (include "weir.tls" .) "false" | quote }}}
{{- end }}

{{- define "weir.nodeCertificatesEnv" -}}
{{- if include "weir.nodeCertificates" . -}}
- {name: OVN_NODE_CERTIFICATES, value: "true"}
{{- end }}
{{- end }}

{{- define "weir.tlsMount" -}}
{{- if include "weir.tls" . -}}
- {name: tls, mountPath: /var/run/tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "weir.tlsVolume" -}}
{{- if include "weir.tls" . -}}
- name: tls
  secret:
    secretName: {{ trim .Values.tls.secretName | quote }}
    {{- if not (include "weir.external" .) }}
    # ovn-central generates it.
    optional: true
    {{- end }}
    items:
      - {key: {{ quote .Values.tls.keys.ca }}, path: cacert}
      - {key: {{ quote .Values.tls.keys.cert }}, path: cert}
      - {key: {{ quote .Values.tls.keys.key }}, path: key}
{{- end }}
{{- end }}

{{/* The family of comma-separated addresses or CIDRs: ipv4, ipv6 or dual. */}}
{{- define "weir.family" -}}
{{ if not (contains ":" .) }}ipv4{{ else if contains "." . }}dual{{ else }}ipv6{{ end }}
{{- end }}

{{/* Two addresses are one dual-stack node. */}}
{{- define "weir.memberCount" -}}
{{ if le (len .Values.ovn.members) 2 }}1{{ else }}{{ len .Values.ovn.members }}{{ end }}
{{- end }}

{{/* The name of the databases' PersistentVolumeClaim, or empty. */}}
{{- define "weir.claim" -}}
{{- with .Values.ovn.volume }}{{ with .claimName }}{{ trim . }}{{ end }}{{ end }}
{{- end }}

{{/* "true" if the databases run outside the cluster, or empty. */}}
{{- define "weir.external" -}}
{{- with .Values.ovn.external }}{{ if .hosts }}true{{ end }}{{ end }}
{{- end }}

{{/* The remotes of an external database. Takes a list of the values and a port. */}}
{{- define "weir.remotes" -}}
{{- $values := index . 0 }}{{ $port := int (index . 1) }}
{{- range $index, $host := $values.ovn.external.hosts }}
{{- if $index }},{{ end }}{{ if $values.tls.enabled }}ssl{{ else }}tcp{{ end }}:
{{- if contains ":" $host }}[{{ trim $host }}]{{ else }}{{ trim $host }}{{ end }}:{{ $port }}
{{- end }}
{{- end }}

{{- define "weir.externalNB" -}}
{{ include "weir.remotes" (list .Values (or .Values.ovn.external.nbPort 6641)) | quote }}
{{- end }}

{{- define "weir.externalSB" -}}
{{ include "weir.remotes" (list .Values (or .Values.ovn.external.sbPort 6642)) | quote }}
{{- end }}

{{/* central.tolerations for a pod that must leave a dead node: without the entry that tolerates every NoExecute taint. */}}
{{- define "weir.movingTolerations" -}}
[
{{- range .Values.central.tolerations }}
{{- if or .key .tolerationSeconds (ne (or .effect "") "NoExecute") }}{{ toJson . }}, {{ end }}
{{- end -}}
{key: node.kubernetes.io/unreachable, effect: NoExecute, operator: Exists, tolerationSeconds: 30}]
{{- end }}

{{/* Takes a list of the family, the IPv4 default and the IPv6 default. */}}
{{- define "weir.defaultCIDR" -}}
{{- $family := include "weir.keyword" (index . 0) -}}
{{ if ne $family "ipv6" }}{{ index . 1 }}{{ end }}{{ if eq $family "dual" }},{{ end }}{{ if ne $family "ipv4" }}{{ index . 2 }}{{ end }}
{{- end }}

{{- define "weir.podCIDR" -}}
{{ or (include "weir.tidy" .Values.networking.podCIDR) (include "weir.defaultCIDR" (list .Values.networking.family "10.16.0.0/16" "fd00:10:16::/112")) }}
{{- end }}

{{- define "weir.joinCIDR" -}}
{{ or (include "weir.tidy" .Values.networking.joinCIDR) (include "weir.defaultCIDR" (list .Values.networking.family "100.64.0.0/16" "fd00:100:64::/112")) }}
{{- end }}

{{- define "weir.serviceCIDR" -}}
{{ or (include "weir.tidy" .Values.networking.serviceCIDR) (include "weir.defaultCIDR" (list .Values.networking.family "10.96.0.0/12" "fd00:10:96::/112")) }}
{{- end }}

{{/* The flags on which the controller and the agent must agree. */}}
{{- define "weir.networkArgs" -}}
- {{ print "--service-cluster-ip-range=" (include "weir.serviceCIDR" .) | quote }}
{{- if include "weir.underlay" . }}
- "--network-type=vlan"
- {{ print "--default-provider-name=" (trim .Values.networking.underlay.providerName) | quote }}
- {{ print "--default-interface-name=" (trim .Values.networking.underlay.interface) | quote }}
{{- else }}
- "--network-type={{ include "weir.keyword" .Values.networking.tunnelType }}"
{{- end }}
{{- if include "weir.ipsec" . }}
- "--enable-ovn-ipsec=true"
{{- end }}
{{- if .Values.networking.secondary }}
- "--non-primary-cni-mode=true"
{{- end }}
{{- end }}

{{/* The label of the nodes that run the databases. */}}
{{- define "weir.memberKey" -}}
{{ with .Values.ovn.nodeLabel }}{{ .key }}{{ else }}kube-ovn/role{{ end }}
{{- end }}

{{- define "weir.memberValue" -}}
{{ with .Values.ovn.nodeLabel }}{{ .value }}{{ else }}master{{ end }}
{{- end }}

{{- define "weir.dpdk" -}}
{{- with .Values.dpdk }}{{ if .enabled }}true{{ end }}{{ end -}}
{{- end }}

{{/* Tells `weir upgrade --check` that a cluster has the present defaults. cli/src/changes/gate.rs has the same number. */}}
{{- define "weir.defaultsAnnotation" -}}
weir.kubeovn.io/defaults: "1"
{{- end }}
