{{- /* Rejects the mistakes that values.schema.json cannot describe clearly. Renders nothing. */ -}}

{{- include "weir.checkMembers" . }}
{{- $members := .Values.ovn.members }}
{{- $count := len $members }}
{{- $mixed := eq (include "weir.family" (join "," $members)) "dual" }}
{{- if include "weir.external" . }}
  {{- if or $members (include "weir.claim" .) .Values.ovn.relays }}
    {{- fail "ovn.external.hosts is set: leave ovn.members, ovn.volume and ovn.relays empty" }}
  {{- end }}
{{- else if not $members }}
  {{- fail "ovn.members is empty: list the IP addresses of the nodes labelled kube-ovn/role=master" }}
{{- else if and $mixed (ne $count 2) }}
  {{- fail "ovn.members mixes IPv4 and IPv6: list one address per node, all of one family" }}
{{- else if not (or $mixed (eq $count 1 3 5) (include "weir.claim" .)) }}
  {{- fail (printf "ovn.members has %d addresses: the databases need 1, 3 or 5 members" $count) }}
{{- end }}

{{- if and .Values.agent.kubeProxyReplacement (not (trim .Values.apiServer.host)) }}
  {{- fail "apiServer.host is empty: without kube-proxy, Weir's pods need the API server's own address to start" }}
{{- end }}

{{- $net := .Values.networking }}
{{- $datapath := include "weir.keyword" $net.datapath }}
{{- $tunnelType := include "weir.keyword" $net.tunnelType }}
{{- $family := include "weir.keyword" $net.family }}
{{- if $net.secondary }}
  {{- if .Values.agent.kubeProxyReplacement }}
    {{- fail "agent.kubeProxyReplacement does not work with networking.secondary: Services on the nodes belong to the primary plugin" }}
  {{- else if include "weir.cniConfiguration" . }}
    {{- fail "agent.cniChain does not work with networking.secondary: chain plugins in a NetworkAttachmentDefinition" }}
  {{- end }}
{{- end }}
{{- with include "weir.commaList" $net.previousPodCIDRs }}
  {{- range splitList "," . }}
    {{- if not (include "weir.network" .) }}
      {{- fail (printf "networking.previousPodCIDRs: %q is not a CIDR" .) }}
    {{- end }}
  {{- end }}
  {{- if include "weir.overlap" (list . (print (include "weir.podCIDR" $) "," (include "weir.joinCIDR" $))) }}
    {{- fail "networking.previousPodCIDRs overlaps podCIDR or joinCIDR: both plugins run at once, so Weir needs other ranges" }}
  {{- else if or $net.secondary (eq (include "weir.keyword" (or $net.mode "")) "underlay") }}
    {{- fail "networking.previousPodCIDRs needs networking.mode=overlay and networking.secondary=false" }}
  {{- else if $.Values.agent.kubeProxyReplacement }}
    {{- fail "agent.kubeProxyReplacement does not work with networking.previousPodCIDRs: replace kube-proxy after the switch" }}
  {{- end }}
{{- end }}
{{- if include "weir.ipsec" . }}
  {{- if ne $datapath "system" }}
    {{- fail "ipsec.enabled needs networking.datapath=system: the tunnels of the userspace datapath bypass the kernel's IPsec" }}
  {{- else if eq $tunnelType "stt" }}
    {{- fail "ipsec.enabled needs networking.tunnelType geneve or vxlan" }}
  {{- end }}
{{- end }}
{{- if include "weir.dpdk" . }}
  {{- if or (include "weir.ipsec" .) $net.flowBasedTunnels }}
    {{- fail "dpdk.enabled cannot be combined with ipsec.enabled or networking.flowBasedTunnels, which need the kernel's datapath" }}
  {{- else if not (or .Values.dpdk.image .Values.image.tag) }}
    {{- fail "dpdk.enabled needs dpdk.image if image.tag is empty" }}
  {{- end }}
{{- end }}
{{- if $net.flowBasedTunnels }}
  {{- if include "weir.ipsec" . }}
    {{- fail "networking.flowBasedTunnels cannot be combined with ipsec.enabled: the tunnels would not be encrypted" }}
  {{- else if or (ne $datapath "system") (eq $tunnelType "stt") }}
    {{- fail "networking.flowBasedTunnels needs networking.datapath=system, and the tunnelType geneve or vxlan" }}
  {{- end }}
{{- end }}
{{- if eq $tunnelType "stt" }}
  {{- if ne $datapath "system" }}
    {{- fail "networking.tunnelType is stt, which the userspace datapath lacks: use geneve or vxlan" }}
  {{- else if regexMatch `^docker\.io/weir/weir:v[0-9.]+$` (include "weir.image" .) }}
    {{- fail "networking.tunnelType is stt, which the default image's OVN lacks: use geneve or vxlan, or name an image with OVN 25.03 or older" }}
  {{- end }}
{{- end }}
{{- $pods := include "weir.family" (include "weir.podCIDR" .) }}
{{- $join := include "weir.family" (include "weir.joinCIDR" .) }}
{{- if and (ne $family "ipv4") (ne $family $pods) }}
  {{- fail (printf "networking.family is %s, but networking.podCIDR is %s" $family $pods) }}
{{- else if ne $pods $join }}
  {{- fail (printf "networking.podCIDR is %s and networking.joinCIDR is %s: give both the same families" $pods $join) }}
{{- end }}
{{- /* Helm reads numbers as floats from files and as integers from --set. */}}
{{- if and $net.mtu (lt (int $net.mtu) 576) }}
  {{- fail "networking.mtu is too small: the MTU must be at least 576, or 0 to derive it" }}
{{- else if and $net.mtu (lt (int $net.mtu) 1280) (ne $pods "ipv4") }}
  {{- fail "networking.mtu is too small for IPv6: the MTU must be at least 1280, or 0 to derive it" }}
{{- end }}

{{- if include "weir.underlay" . }}
  {{- if not (trim $net.underlay.interface) }}
    {{- fail "networking.underlay.interface is empty: underlay mode needs the nodes' NIC on the physical network" }}
  {{- else if not (trim $net.podCIDR) }}
    {{- fail "networking.podCIDR is empty: underlay mode needs the CIDR of the physical network" }}
  {{- end }}
{{- else if or $net.underlay.interface $net.underlay.vlanID }}
  {{- fail "networking.underlay is set, but networking.mode is overlay: set it to underlay" }}
{{- end }}

{{- include "weir.checkNetworks" . }}
{{- include "weir.checkExcludeIPs" . }}
{{- include "weir.checkServers" . }}
{{- include "weir.checkImages" . }}
{{- include "weir.checkNames" . }}
{{- include "weir.checkWebhookPort" . }}
{{- include "weir.checkRefusedFlags" . }}
