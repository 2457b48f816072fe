{{- with .Values.interconnection }}{{ with .server }}{{ if .enabled }}
{{- $tls := or (kindIs "invalid" .tls) .tls }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ovn-ic-server
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    kubernetes.io/description: The databases that interconnected clusters share
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app: ovn-ic-server
  template:
    metadata:
      labels:
        app: ovn-ic-server
        component: network
        type: infra
        ovn-ic-nb-leader: "true"
        ovn-ic-sb-leader: "true"
    spec:
      hostNetwork: true
      priorityClassName: system-cluster-critical
      automountServiceAccountToken: false
      nodeSelector:
        kubernetes.io/os: linux
        {{ include "weir.memberKey" $ }}: {{ include "weir.memberValue" $ | quote }}
      tolerations: {{ include "weir.movingTolerations" $ }}
      {{- include "weir.pullSecrets" $ | nindent 6 }}
      containers:
        - name: ovn-ic-server
          image: {{ include "weir.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: ["/kube-ovn/start-ic-db.sh"]
          env:
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            - {name: ENABLE_SSL, value: {{ quote $tls }}}
            - {name: TRANSIT_SUBNET, value: "169.254.100.0/24,fe80:a9fe:64::/112"}
          securityContext:
            runAsUser: 0
            seLinuxOptions: {type: spc_t}
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
          resources:
            requests: {cpu: 10m, memory: 30Mi}
          readinessProbe:
            exec: {command: [ovn-ic-nbctl, --timeout=5, ts-list]}
            timeoutSeconds: 10
          volumeMounts:
            - {name: run, mountPath: /run/ovn}
            - {name: data, mountPath: /etc/ovn}
            {{- if $tls }}
            - {name: tls, mountPath: /var/run/ic-tls, readOnly: true}
            {{- end }}
      volumes:
        - name: run
          emptyDir: {}
        - name: data
          hostPath: {path: {{ quote $.Values.hostPaths.ovnData }}, type: DirectoryOrCreate}
        {{- if $tls }}
        - name: tls
          secret: {secretName: ovn-ic-tls}
        {{- end }}
{{- end }}{{ end }}{{ end }}
