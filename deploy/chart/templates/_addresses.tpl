{{/*
Address arithmetic, for which Helm has no functions. An address becomes a string of its family, 4 or 6, and its bits.
A network's string ends with its prefix, so it contains exactly the addresses and networks whose strings start with it.
*/}}

{{/* The string of an IP address, or empty if it is invalid. The programs refuse leading zeros in IPv4. */}}
{{- define "weir.address" -}}
{{ if not (regexMatch `(^|:)0[0-9]+\.|\.0[0-9]` .) }}{{ include "weir.bits" . }}{{ end }}
{{- end }}

{{/* The string of a CIDR, or empty if it is invalid. */}}
{{- define "weir.network" -}}
{{- if regexMatch `^[^/]+/[0-9]{1,3}$` . }}
  {{- $parts := splitList "/" . }}
  {{- $bits := include "weir.bits" (index $parts 0) }}
  {{- $length := add1 (atoi (index $parts 1)) }}
  {{- if le $length (len $bits) }}{{ trunc (int $length) $bits }}{{ end }}
{{- end }}
{{- end }}

{{- define "weir.bits" -}}
{{- $bits := "" }}
{{- if not (contains ":" .) }}
  {{- $bits = print "4" (include "weir.octetBits" .) }}
{{- else if regexMatch `^[0-9a-fA-F:]+(:[0-9.]+)?$` . }}
  {{- $halves := splitList "::" . }}
  {{- $head := include "weir.groupBits" (index $halves 0) }}
  {{- if eq (len $halves) 1 }}
    {{- $bits = print "6" $head }}
  {{- else if eq (len $halves) 2 }}
    {{- $tail := include "weir.groupBits" (index $halves 1) }}
    {{- $zeros := int (sub 128 (len (print $head $tail))) }}
    {{- if gt $zeros 0 }}{{ $bits = print "6" $head (repeat $zeros "0") $tail }}{{ end }}
  {{- end }}
{{- end }}
{{- if regexMatch `^(4[01]{32}|6[01]{128})$` $bits }}{{ $bits }}{{ end }}
{{- end }}

{{/* These two write x for an invalid part. */}}
{{- define "weir.octetBits" -}}
{{- if regexMatch `^[0-9]{1,3}(\.[0-9]{1,3}){3}$` . }}
  {{- range splitList "." . }}{{ if le (atoi .) 255 }}{{ printf "%08b" (atoi .) }}{{ else }}x{{ end }}{{ end }}
{{- else }}x
{{- end }}
{{- end }}

{{- define "weir.groupBits" -}}
{{- with . }}
  {{- range splitList ":" . }}
    {{- if regexMatch `^[0-9a-fA-F]{1,4}$` . }}{{ printf "%016b" (int (print "0x" .)) }}
    {{- else }}{{ include "weir.octetBits" . }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of two comma-separated lists of valid CIDRs. Not empty if they share an address. */}}
{{- define "weir.overlap" -}}
{{- $others := splitList "," (index . 1) }}
{{- range splitList "," (index . 0) }}
  {{- $one := include "weir.network" . }}
  {{- range $others }}
    {{- $other := include "weir.network" . }}
    {{- if or (hasPrefix $one $other) (hasPrefix $other $one) }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}
