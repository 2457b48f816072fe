{{/*
The node agent's view of the host. The container runtime names a pod's network namespace, and the CNI
plugin the agent's socket, by their paths on the host, so both must have the same path in the container.
*/}}

{{- define "weir.agentPathArgs" -}}
- {{ print "--kubelet-dir=" .Values.hostPaths.kubelet | quote }}
{{- if ne .Values.hostPaths.netns "/run/netns" }}
- {{ print "--netns-dir=" .Values.hostPaths.netns | quote }}
{{- end }}
{{- if ne .Values.hostPaths.ovsRun "/run/openvswitch" }}
- {{ print "--bind-socket=" .Values.hostPaths.ovsRun "/kube-ovn-daemon.sock" | quote }}
{{- end }}
{{- end }}

{{/* The CNI configuration as JSON; empty for the agent's built-in one. */}}
{{- define "weir.cniConfiguration" -}}
{{- $socket := print .Values.hostPaths.ovsRun "/kube-ovn-daemon.sock" -}}
{{- with .Values.agent.cniChain }}{{ if or .name .version .plugins -}}
{"name": {{ toJson (or .name "kube-ovn") }}, "cniVersion": {{ toJson (or .version "0.3.1") }}, "plugins": [{"type": "kube-ovn", "server_socket": {{ toJson $socket }}}
{{- range .plugins }}, {{ toJson . }}{{ else }}, {"type": "portmap", "capabilities": {"portMappings": true}}{{ end }}]}
{{- end }}{{ end }}
{{- end }}

{{- define "weir.agentMounts" -}}
{{- /* The volumes with vhost-user sockets are mounted there for Open vSwitch. */ -}}
{{- $shared := "" }}{{ if include "weir.dpdk" . }}{{ $shared = ", mountPropagation: Bidirectional" }}{{ end -}}
- {name: ovs-run, mountPath: /run/openvswitch{{ $shared }}}
{{- if ne .Values.hostPaths.ovsRun "/run/openvswitch" }}
- {name: ovs-run, mountPath: {{ quote .Values.hostPaths.ovsRun }}{{ $shared }}}
{{- end }}
{{- if include "weir.dpdk" . }}
- {name: kubelet-pods, mountPath: {{ print .Values.hostPaths.kubelet "/pods" | quote }}, mountPropagation: HostToContainer}
{{- end }}
- {name: ovn-run, mountPath: /run/ovn}
- {name: kube-ovn-run, mountPath: /run/kube-ovn}
- {name: ovs-etc, mountPath: /etc/openvswitch, readOnly: true}
- {name: netns, mountPath: {{ quote .Values.hostPaths.netns }}, mountPropagation: HostToContainer}
- {name: cni-bin, mountPath: /opt/cni/bin}
- {name: cni-conf, mountPath: /etc/cni/net.d}
- {name: xtables-lock, mountPath: /run/xtables.lock}
{{- if .Values.hostPaths.modules }}
- {name: modules, mountPath: /lib/modules, readOnly: true}
{{- end }}
{{- if .Values.hostPaths.dbus }}
- {name: dbus, mountPath: /run/dbus, readOnly: true}
{{- end }}
{{- end }}

{{- define "weir.agentVolumes" -}}
- name: ovs-run
  hostPath: {path: {{ quote .Values.hostPaths.ovsRun }}, type: DirectoryOrCreate}
{{- if include "weir.dpdk" . }}
- name: kubelet-pods
  hostPath: {path: {{ print .Values.hostPaths.kubelet "/pods" | quote }}, type: Directory}
{{- end }}
- name: ovn-run
  hostPath: {path: {{ quote .Values.hostPaths.ovnRun }}, type: DirectoryOrCreate}
- name: kube-ovn-run
  hostPath: {path: {{ quote .Values.hostPaths.agentRun }}, type: DirectoryOrCreate}
- name: ovs-etc
  hostPath: {path: {{ quote .Values.hostPaths.ovsData }}, type: DirectoryOrCreate}
- name: netns
  hostPath: {path: {{ quote .Values.hostPaths.netns }}, type: DirectoryOrCreate}
- name: cni-bin
  hostPath: {path: {{ quote .Values.hostPaths.cniBin }}, type: DirectoryOrCreate}
- name: cni-conf
  hostPath: {path: {{ quote .Values.hostPaths.cniConf }}, type: DirectoryOrCreate}
- name: xtables-lock
  hostPath: {path: {{ quote .Values.hostPaths.xtablesLock }}, type: FileOrCreate}
{{- if .Values.hostPaths.modules }}
- name: modules
  hostPath: {path: {{ quote .Values.hostPaths.modules }}, type: DirectoryOrCreate}
{{- end }}
{{- if .Values.hostPaths.dbus }}
- name: dbus
  hostPath: {path: {{ quote .Values.hostPaths.dbus }}, type: DirectoryOrCreate}
{{- end }}
{{- end }}
