{{- /*
Runs `weir upgrade` after an upgrade or rollback.

Where Weir already runs, a plain Job does that, which Helm need not wait for. A hook runs the same command with
hooks.wait, or if there is no such Job; the two runs cooperate. A hook alone would deadlock with --wait, because Helm 4
and Flux first wait for the OnDelete DaemonSet ovs-ovn to be updated.
*/ -}}
{{- define "weir.upgradeRules" -}}
cluster:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
namespace:
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [apps], resources: [controllerrevisions, replicasets], verbs: [list]}
  - apiGroups: [apps]
    resources: [daemonsets, deployments]
    resourceNames: [ovn-central, ovs-ovn, ovs-ovn-dpdk, kube-ovn-controller, kube-ovn-cni]
    verbs: [get]
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [weir-pull], verbs: [get, create, patch, delete]}
  # Pauses and resumes its rollout.
  - {apiGroups: [apps], resources: [deployments], resourceNames: [ovn-central], verbs: [patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [ovn-databases], verbs: [get]}
{{- end }}

{{- if .Values.hooks.upgrade }}
{{- $job := dict "root" . "args" (list "upgrade") "rules" (include "weir.upgradeRules" . | fromYaml) }}
{{- if gt (int .Values.hooks.parallel) 1 }}
{{- $_ := set $job "args" (list "upgrade" (print "--parallel=" (int .Values.hooks.parallel))) }}
{{- end }}
{{- $ovs := lookup "apps/v1" "DaemonSet" .Release.Namespace "ovs-ovn" }}
{{- /* The ConfigMap and the pods of ovs-ovn outlive a failed release. */}}
{{- $running := or $ovs (lookup "v1" "ConfigMap" .Release.Namespace "ovn-databases") }}
{{- if not (and $ovs (eq (first $ovs.spec.template.spec.containers).image (include "weir.image" .))) }}
{{ include "weir.job" (merge (dict "name" "weir-prepare" "hook" "pre-upgrade" "args" (list "upgrade" "--prepare")) $job) }}
{{- end }}
{{- if or .Values.hooks.wait (not $running) }}
{{ include "weir.job" (merge (dict "name" "weir-upgrade" "hook" "post-upgrade,post-rollback") $job) }}
{{- end }}
{{- if $running }}
{{ include "weir.job" (merge (dict "name" "weir-rollout" "suffix" (print "-" .Release.Revision)) $job) }}
{{- end }}
{{- end }}
