{{/* The checks of checks.yaml for free text that would keep a program from starting. They render nothing. */}}

{{- define "weir.checkMembers" -}}
{{- $seen := "," }}
{{- range .Values.ovn.members }}
  {{- $address := include "weir.address" (trim .) }}
  {{- if not $address }}
    {{- fail (printf "ovn.members: %q is not an IP address" .) }}
  {{- else if contains (print "," $address ",") $seen }}
    {{- fail (printf "ovn.members has %s twice: list each node once" (trim .)) }}
  {{- end }}
  {{- $seen = print $seen $address "," }}
{{- end }}
{{- end }}

{{/* Takes a list of the root, a flag and the chart's value for it. The last one in controller.extraArgs wins. */}}
{{- define "weir.controllerFlag" -}}
{{- $flag := index . 1 }}
{{- $value := index . 2 }}
{{- $previous := "" }}
{{- range (index . 0).Values.controller.extraArgs }}
  {{- if eq $previous $flag }}
    {{- $value = . }}
  {{- else if hasPrefix (print $flag "=") . }}
    {{- $value = trimPrefix (print $flag "=") . }}
  {{- end }}
  {{- $previous = . }}
{{- end }}
{{- include "weir.tidy" $value }}
{{- end }}

{{- define "weir.checkNetworks" -}}
{{- $pods := include "weir.controllerFlag" (list . "--default-cidr" (include "weir.podCIDR" .)) }}
{{- $join := include "weir.controllerFlag" (list . "--node-switch-cidr" (include "weir.joinCIDR" .)) }}
{{- $services := include "weir.controllerFlag" (list . "--service-cluster-ip-range" (include "weir.serviceCIDR" .)) }}
{{- include "weir.checkCIDRs" (list "podCIDR" $pods) }}
{{- include "weir.checkCIDRs" (list "joinCIDR" $join) }}
{{- include "weir.checkCIDRs" (list "serviceCIDR" $services) }}

{{- include "weir.checkUsable" (list "podCIDR" $pods) }}
{{- include "weir.checkUsable" (list "joinCIDR" $join) }}
{{- range list (list "podCIDR" $pods "joinCIDR" $join) (list "podCIDR" $pods "serviceCIDR" $services) (list "joinCIDR" $join "serviceCIDR" $services) }}
  {{- if include "weir.overlap" (list (index . 1) (index . 3)) }}
    {{- fail (printf "networking.%s %s overlaps networking.%s %s: choose separate ranges" (index . 0) (index . 1) (index . 2) (index . 3)) }}
  {{- end }}
{{- end }}

{{- with include "weir.controllerFlag" (list . "--default-gateway" .Values.networking.podGateway) }}
  {{- include "weir.checkGateways" (list . $pods) }}
{{- end }}
{{- end }}

{{/* These two take a list of a value's name and its CIDRs. */}}
{{- define "weir.checkCIDRs" -}}
{{- $name := index . 0 }}
{{- $families := "" }}
{{- range splitList "," (index . 1) }}
  {{- $network := include "weir.network" . }}
  {{- if not $network }}
    {{- fail (printf "networking.%s: %q is not a CIDR" $name .) }}
  {{- end }}
  {{- $family := trunc 1 $network }}
  {{- if contains $family $families }}
    {{- fail (printf "networking.%s has two IPv%s CIDRs: give at most one of each family" $name $family) }}
  {{- end }}
  {{- $families = print $families $family }}
{{- end }}
{{- end }}

{{- define "weir.checkUsable" -}}
{{- $name := index . 0 }}
{{- $cidrs := index . 1 }}
{{- range list "0.0.0.0/8" "127.0.0.0/8" "224.0.0.0/4" "::/96" "::ffff:0:0/96" "fe80::/10" "ff00::/8" }}
  {{- if include "weir.overlap" (list $cidrs .) }}
    {{- fail (printf "networking.%s %s overlaps the reserved addresses %s: choose another range" $name $cidrs .) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of the gateways and the pods' CIDRs. */}}
{{- define "weir.checkGateways" -}}
{{- $cidrs := index . 1 }}
{{- $families := "" }}
{{- range splitList "," (index . 0) }}
  {{- $address := include "weir.address" . }}
  {{- if not $address }}
    {{- fail (printf "networking.podGateway: %q is not an IP address" .) }}
  {{- else if not (include "weir.overlap" (list $cidrs (printf "%s/%d" . (sub (len $address) 1)))) }}
    {{- fail (printf "networking.podGateway %s is not in networking.podCIDR %s" . $cidrs) }}
  {{- end }}
  {{- $families = print $families (trunc 1 $address) }}
{{- end }}
{{- if or (ne (len $families) (len (splitList "," $cidrs))) (eq $families "44" "66") }}
  {{- fail (printf "networking.podGateway needs one address for each family of networking.podCIDR %s, or none" $cidrs) }}
{{- end }}
{{- end }}

{{- define "weir.checkExcludeIPs" -}}
{{- $all := include "weir.excludeIPs" . }}
{{- /* Linux starts no program with an argument of 128 KiB, and this one begins with the flag's name. */}}
{{- if ge (len (print "--default-exclude-ips=" $all)) 131072 }}
  {{- fail "networking.excludeIPs is longer than a flag can be: join the addresses into ranges" }}
{{- end }}

{{- range splitList "," $all }}
  {{- if . }}
    {{- $ends := splitList ".." . }}
    {{- $first := include "weir.address" (index $ends 0) }}
    {{- $last := include "weir.address" (index $ends (sub (len $ends) 1)) }}
    {{- if or (gt (len $ends) 2) (not $first) (ne (len $first) (len $last)) (gt $first $last) }}
      {{- fail (printf "networking.excludeIPs: %q is neither an IP address nor an ascending range, such as 10.16.0.10..10.16.0.20" .) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "weir.checkServers" -}}
{{- $host := trim .Values.apiServer.host }}
{{- /* The client leaves the port 443 out of its URL, so the host may then bring its own. */}}
{{- if eq (int .Values.apiServer.port) 443 }}
  {{- $host = regexReplaceAll `^([^:]+|\[.+\]):[0-9]+$` $host "${1}" }}
{{- end }}
{{- if not (include "weir.isHost" (regexReplaceAll `^\[(.*:.*)\]$` $host "${1}")) }}
  {{- fail (printf "apiServer.host: %q is not an IP address or a host name; leave out https://, and put the port in apiServer.port" .Values.apiServer.host) }}
{{- end }}

{{- with .Values.ovn.external }}
  {{- range .hosts }}
    {{- if not (include "weir.isHost" (trim .)) }}
      {{- fail (printf "ovn.external.hosts: %q is not an IP address or a host name" .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- range splitList "," (include "weir.commaList" .Values.agent.clusterDNS) }}
  {{- if and . (not (include "weir.address" .)) }}
    {{- fail (printf "agent.clusterDNS: %q is not an IP address" .) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Empty for a mistyped address, a URL or a list. */}}
{{- define "weir.isHost" -}}
{{- if regexMatch `:|^[0-9.]+$` . }}{{ include "weir.address" . }}
{{- else if not (regexMatch `[\s/,@\[\]]` .) }}true
{{- end }}
{{- end }}

{{- define "weir.checkImages" -}}
{{- $image := include "weir.image" . }}
{{- if not (include "weir.isImage" $image) }}
  {{- if and (trim .Values.image.tag) (regexMatch `[:@][^/]*$` .Values.image.repository) }}
    {{- fail (printf "image.repository already has a tag or digest, which gives %q: move it to image.tag, or leave image.tag empty" $image) }}
  {{- end }}
  {{- fail (printf "image.repository and image.tag give %q, which is not an image name such as registry.example.com/weir:v1" $image) }}
{{- end }}

{{- if include "weir.dpdk" . }}
  {{- $dpdk := include "weir.dpdkImage" . }}
  {{- if not (include "weir.isImage" $dpdk) }}
    {{- fail (printf "the DPDK image would be %q, which is not an image name: set dpdk.image" $dpdk) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "weir.isImage" -}}
{{- $registry := `([A-Za-z0-9.-]+|\[[0-9a-fA-F:]+\])(:[0-9]+)?/` }}
{{- $name := `[a-z0-9][a-z0-9._-]*` }}
{{- $tag := `:[A-Za-z0-9_][A-Za-z0-9_.-]*` }}
{{- $digest := `@[a-z0-9]+:[0-9a-fA-F]+` }}
{{- if regexMatch (printf "^(%s)?%s(/%s)*(%s)?(%s)?$" $registry $name $name $tag $digest) . }}true{{ end }}
{{- end }}

{{- define "weir.checkNames" -}}
{{- $net := .Values.networking }}
{{- if include "weir.underlay" . }}
  {{- include "weir.checkObjectName" (list "networking.underlay.providerName" $net.underlay.providerName) }}
  {{- include "weir.checkObjectName" (list "networking.underlay.vlanName" $net.underlay.vlanName) }}
{{- end }}
{{- if include "weir.tls" . }}
  {{- include "weir.checkObjectName" (list "tls.secretName" .Values.tls.secretName) }}
{{- end }}
{{- with include "weir.claim" . }}
  {{- include "weir.checkObjectName" (list "ovn.volume.claimName" .) }}
{{- end }}

{{- $bridge := trim $net.tunnelBridge }}
{{- $bridgeIsUsed := or (eq (include "weir.keyword" $net.datapath) "netdev") (include "weir.dpdk" .) }}
{{- if eq $bridge "br-int" "ovn0" }}
  {{- fail (printf "networking.tunnelBridge is %s, which Weir uses otherwise: choose another name, such as br-phy" $bridge) }}
{{- else if and $bridgeIsUsed (not (regexMatch `^[^\s/:]{0,15}$` $bridge)) }}
  {{- fail (printf "networking.tunnelBridge: %q is not an interface name of up to 15 characters" $bridge) }}
{{- end }}

{{- range splitList "," (include "weir.tidy" $net.tunnelInterface) }}
  {{- /* The empty alternative matches, unless the pattern is invalid. */}}
  {{- if not (regexMatch (print "^(?:" . ")$|") "") }}
    {{- fail (printf "networking.tunnelInterface: %q is neither a name nor a regular expression, such as eth.*" .) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of a value's name and its text. */}}
{{- define "weir.checkObjectName" -}}
{{- if not (regexMatch `^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$` (trim (index . 1))) }}
  {{- fail (printf "%s: %q is not an object's name; use lower-case letters, digits, - and ." (index . 0) (index . 1)) }}
{{- end }}
{{- end }}

{{/* The controller shares its node's ports with the agent. */}}
{{- define "weir.checkWebhookPort" -}}
{{- $flows := false }}
{{- with .Values.flows }}{{ $flows = .enabled }}{{ end }}
{{- with .Values.webhook }}
  {{- $port := int (or .port 0) }}
  {{- if and .enabled (or (eq $port 10660 10665) (and $flows (eq $port 10663 10666))) }}
    {{- fail (printf "webhook.port is %d, on which Weir already listens: choose another, such as 10662" $port) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Flags with which a program would not start, after the upgrade has stopped the old one. */}}
{{- define "weir.checkRefusedFlags" -}}
{{- $arguments := print " " (join " " (or .Values.controller.extraArgs list)) " " (join " " (or .Values.agent.extraArgs list)) " " | lower }}
{{- if regexMatch ` --cert-manager-ipsec-cert(=(true|t|1))? ` $arguments }}
  {{- fail "extraArgs has --cert-manager-ipsec-cert, which has no effect: remove it, and put your CA into the Secret ovn-ipsec-ca" }}
{{- else if regexMatch ` --skip-conntrack-dst-cidrs[= ][0-9a-f:]` $arguments }}
  {{- fail "extraArgs has --skip-conntrack-dst-cidrs, which OVN ignores: remove it" }}
{{- else if regexMatch ` --enable-port-security=(false|f|0) ` $arguments }}
  {{- fail "extraArgs has --enable-port-security=false: remove it, and set ovn.kubernetes.io/port_security=false on the pods that need it" }}
{{- else if regexMatch ` --vpc-namespaces[= ]warn ` $arguments }}
  {{- fail "extraArgs has --vpc-namespaces=warn: remove it, and list the namespaces in their Vpcs" }}
{{- end }}
{{- end }}
