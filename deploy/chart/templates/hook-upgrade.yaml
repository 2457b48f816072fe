{{- /*
Runs `weir upgrade --prepare` before an upgrade, which may stop it, and `weir upgrade` after an upgrade or rollback.

Where Weir already runs, a plain Job does that, which Helm need not wait for. A hook runs the same command with
hooks.wait, or if there is no such Job; the two runs cooperate. A hook alone would deadlock with --wait, because Helm 4
and Flux first wait for the OnDelete DaemonSet ovs-ovn to be updated.
*/ -}}
{{- define "weir.upgradeRules" -}}
cluster:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
  # Updates the gateways, which can be in any namespace.
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, patch]}
  - {apiGroups: [apps], resources: [controllerrevisions], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [get, patch]}
namespace:
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [apps], resources: [controllerrevisions, replicasets], verbs: [list]}
  - apiGroups: [apps]
    resources: [daemonsets, deployments]
    resourceNames: [ovn-central, ovs-ovn, ovs-ovn-dpdk, kube-ovn-controller, kube-ovn-cni]
    verbs: [get]
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [weir-pull, weir-standby], verbs: [get, create, patch, delete]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [ovn-databases], verbs: [get]}
{{- end }}

{{- /* What the check for changes of traffic reads. */}}
{{- define "weir.checkRules" -}}
cluster:
  - {apiGroups: [""], resources: [namespaces, pods, services, events], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list]}
  - apiGroups: [policy.networking.k8s.io]
    resources: [adminnetworkpolicies, baselineadminnetworkpolicies, clusternetworkpolicies]
    verbs: [list]
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingadmissionpolicybindings], verbs: [list]}
  - {apiGroups: [kubeovn.io], resources: ["*"], verbs: [list]}
namespace:
  - {apiGroups: [""], resources: [configmaps], verbs: [list]}
{{- end }}

{{- $rules := include "weir.upgradeRules" . | fromYaml }}
{{- $ovs := lookup "apps/v1" "DaemonSet" .Release.Namespace "ovs-ovn" }}
{{- /* The ConfigMap and the pods of ovs-ovn outlive a failed release. */}}
{{- $running := or $ovs (lookup "v1" "ConfigMap" .Release.Namespace "ovn-databases") }}
{{- $controller := lookup "apps/v1" "Deployment" .Release.Namespace "kube-ovn-controller" }}
{{- $sameDefaults := contains (include "weir.defaultsAnnotation" .) (dig "metadata" "annotations" dict $controller | toYaml) }}
{{- $sameImage := and $ovs (eq (first $ovs.spec.template.spec.containers).image (include "weir.image" .)) }}
{{- $adopts := and .Release.IsInstall $running }}
{{- /* Any upgrade may restart the daemons, which answer the probes in custom VPCs. */}}
{{- $hasCustomVpcs := and $sameImage (gt (len (dig "items" list (lookup "kubeovn.io/v1" "Vpc" "" ""))) 1) }}
{{- $prepares := and .Values.hooks.upgrade (not $adopts) (or (not $sameImage) $hasCustomVpcs) }}

{{- /* The check runs even without hooks.upgrade, and before an install that adopts a running cluster. */}}
{{- if or (not $sameDefaults) $prepares }}
{{- $args := list "upgrade" "--check" }}
{{- if $prepares }}
{{- $args = list "upgrade" "--prepare" (print "--image=" (include "weir.image" .)) }}
{{- range .Values.image.pullSecrets }}{{ $args = append $args (print "--pull-secret=" .) }}{{ end }}
{{- end }}
{{- with include "weir.commaList" .Values.hooks.allow }}
{{- $args = append $args (print "--allow=" .) }}
{{- end }}
{{- $more := ternary (dict "cluster" list "namespace" list) (include "weir.checkRules" . | fromYaml) $sameDefaults }}
{{- $both := dict "cluster" (concat $rules.cluster $more.cluster) "namespace" (concat $rules.namespace $more.namespace) }}
{{- $hook := ternary "pre-install" "pre-upgrade" (not (not $adopts)) }}
{{ include "weir.job" (dict "root" . "name" "weir-prepare" "hook" $hook "args" $args "rules" $both) }}
{{- end }}

{{- if .Values.hooks.upgrade }}
{{- $job := dict "root" . "args" (list "upgrade") "rules" $rules }}
{{- if gt (int .Values.hooks.parallel) 1 }}
{{- $_ := set $job "args" (list "upgrade" (print "--parallel=" (int .Values.hooks.parallel))) }}
{{- end }}
{{- if or .Values.hooks.wait (not $running) }}
{{ include "weir.job" (merge (dict "name" "weir-upgrade" "hook" "post-upgrade,post-rollback") $job) }}
{{- end }}
{{- if $running }}
{{ include "weir.job" (merge (dict "name" "weir-rollout" "suffix" (print "-" .Release.Revision)) $job) }}
{{- end }}
{{- end }}
