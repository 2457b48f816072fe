{{- /* Runs `weir uninstall` before Helm deletes the release's objects. */ -}}
{{- define "weir.uninstallRules" -}}
cluster:
  - {apiGroups: [""], resources: [nodes], verbs: [list, patch]}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [kube-ovn-cni], verbs: [list]}
  # Deletes the gateways and DNS servers that the controller has generated, and waits for their pods.
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [list, delete]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  # Removes finalizers.
  - {apiGroups: [kubeovn.io], resources: ["*"], verbs: [list, patch]}
namespace:
  # Runs a cleanup pod on every node.
  - {apiGroups: [""], resources: [pods], verbs: [list, create, delete, deletecollection]}
  - apiGroups: [apps]
    resources: [daemonsets, deployments]
    resourceNames: [ovn-central, ovs-ovn, ovs-ovn-dpdk, ovn-ipsec, kube-ovn-controller, kube-ovn-cni, kube-ovn-pinger]
    verbs: [get, patch, delete]
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [weir-pull, weir-standby], verbs: [get, delete]}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [weir-release-started, weir-release-finished, ovn-databases]
    verbs: [get, delete]
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [kube-ovn-controller], verbs: [delete]}
{{- end }}

{{- if .Values.hooks.uninstall }}
{{- $args := list "uninstall" "--yes" "--helm-hook" }}
{{- $rules := include "weir.uninstallRules" . | fromYaml }}
{{ include "weir.job" (dict "root" . "name" "weir-uninstall" "hook" "pre-delete" "args" $args "rules" $rules) }}
{{- /* The first and the last hook of every change. By the time the Job runs, Helm has overwritten the status "failed". */}}
{{- range $stage, $name := dict "pre" "started" "post" "finished" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir-release-{{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    helm.sh/hook: {{ $stage }}-install,{{ $stage }}-upgrade,{{ $stage }}-rollback
    helm.sh/hook-weight: "{{ if eq $stage "pre" }}-{{ end }}1000"
    helm.sh/hook-delete-policy: before-hook-creation
data:
  revision: {{ quote $.Release.Revision }}
{{- end }}
{{- end }}
