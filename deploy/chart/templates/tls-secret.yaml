{{- /*
A hook is not part of the release, so no upgrade or rollback can undo a rotation of the certificates.
The CA's key is discarded: a rotation creates a new CA.
*/ -}}
{{- $tls := .Values.tls }}
{{- if and $tls.enabled $tls.generate (not (include "weir.external" .)) (not (lookup "v1" "Secret" .Release.Namespace (trim $tls.secretName))) }}
{{- $ca := genCA "ovn-ca" 3650 }}
{{- $cert := genSignedCert "ovn" nil (list "ovn") 3650 $ca }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ trim $tls.secretName | quote }}
  namespace: {{ quote .Release.Namespace }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-100"
data:
  {{ quote $tls.keys.ca }}: {{ b64enc $ca.Cert }}
  {{ quote $tls.keys.cert }}: {{ b64enc $cert.Cert }}
  {{ quote $tls.keys.key }}: {{ b64enc $cert.Key }}
{{- end }}
