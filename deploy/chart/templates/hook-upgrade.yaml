{{- /*
Runs `weir upgrade` after an upgrade or rollback.

With --wait, Helm 4 and Flux wait for the OnDelete DaemonSet ovs-ovn to be updated before they run a hook, so a
hook alone would deadlock. Whenever ovs-ovn already exists, a plain Job therefore runs the same command; the two
runs cooperate. That Job also covers an install that adopts a running Weir.
*/ -}}
{{- define "weir.upgradeRules" -}}
cluster:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
namespace:
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [apps], resources: [controllerrevisions, replicasets], verbs: [list]}
  - apiGroups: [apps]
    resources: [daemonsets, deployments]
    resourceNames: [ovn-central, ovs-ovn, kube-ovn-controller, kube-ovn-cni]
    verbs: [get]
{{- end }}

{{- if .Values.hooks.upgrade }}
{{- $job := dict "root" . "args" (list "upgrade") "rules" (include "weir.upgradeRules" . | fromYaml) }}
{{ include "weir.job" (merge (dict "name" "weir-upgrade" "hook" "post-upgrade,post-rollback") $job) }}
{{- if lookup "apps/v1" "DaemonSet" .Release.Namespace "ovs-ovn" }}
{{ include "weir.job" (merge (dict "name" "weir-rollout" "suffix" (print "-" .Release.Revision)) $job) }}
{{- end }}
{{- end }}
