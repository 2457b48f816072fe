{{- $claim := include "weir.claim" . }}
{{- $external := include "weir.external" . }}
{{- $single := or $claim $external -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ovn-central
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ovn-central
  namespace: {{ quote .Release.Namespace }}
rules:
  # The leader labels, and the pods that still lack TLS.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, patch]
  # The IDs of the Raft clusters and the state of the interconnection are annotations.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [ovn-databases, ovn-ic-config]
    verbs: [get, patch]
  {{- if not $external }}
  # Generates it if it is missing.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ trim .Values.tls.secretName | quote }}]
    verbs: [get, create, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ovn-central
  namespace: {{ quote .Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ovn-central
subjects:
  - kind: ServiceAccount
    name: ovn-central
    namespace: {{ quote .Release.Namespace }}
---
# Not part of a pod template, so that changing members restarts neither ovn-central nor ovs-ovn.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovn-databases
  namespace: {{ quote .Release.Namespace }}
  {{- if .Values.hooks.uninstall }}
  annotations:
    # It names the valid copy of each database. `weir uninstall` deletes it, unless the release had failed.
    helm.sh/resource-policy: keep
  {{- end }}
data:
  members: {{ include "weir.commaList" .Values.ovn.members | quote }}
  {{- if $external }}
  storage: external
  southbound: {{ include "weir.externalSB" . }}
  {{- else if $claim }}
  storage: volume
  {{- end }}
  {{- with .Values.ovn.relays }}
  relays: {{ quote . }}
  {{- end }}
  {{- if include "weir.nodeCertificates" . }}
  # The chart of an earlier release keeps node certificates only if it finds this.
  nodeCertificates: "true"
  {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: ovn-nb
  namespace: {{ quote .Release.Namespace }}
spec:
  type: ClusterIP
  sessionAffinity: None
  selector:
    app: ovn-central
    ovn-nb-leader: "true"
  ports:
    - name: ovn-nb
      protocol: TCP
      port: 6641
      targetPort: 6641
---
apiVersion: v1
kind: Service
metadata:
  name: ovn-sb
  namespace: {{ quote .Release.Namespace }}
spec:
  type: ClusterIP
  sessionAffinity: None
  selector:
    app: ovn-central
    ovn-sb-leader: "true"
  ports:
    - name: ovn-sb
      protocol: TCP
      port: 6642
      targetPort: 6642
---
apiVersion: v1
kind: Service
metadata:
  name: ovn-northd
  namespace: {{ quote .Release.Namespace }}
spec:
  type: ClusterIP
  sessionAffinity: None
  selector:
    app: ovn-central
    ovn-northd-leader: "true"
  ports:
    - name: ovn-northd
      protocol: TCP
      port: 6643
      targetPort: 6643
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ovn-central
  namespace: {{ quote .Release.Namespace }}
  annotations:
    kubernetes.io/description: OVN northbound and southbound database and ovn-northd
spec:
  replicas: {{ if $single }}1{{ else }}{{ include "weir.memberCount" . }}{{ end }}
  strategy:
    # One member at a time, which keeps the quorum.
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels:
      app: ovn-central
  template:
    metadata:
      labels:
        app: ovn-central
        component: network
        type: infra
    spec:
      hostNetwork: true
      priorityClassName: system-cluster-critical
      serviceAccountName: ovn-central
      automountServiceAccountToken: true
      nodeSelector:
        kubernetes.io/os: linux
        {{- if not $external }}
        {{ include "weir.memberKey" $ }}: {{ include "weir.memberValue" $ | quote }}
        {{- end }}
      tolerations: {{ if $single }}{{ include "weir.movingTolerations" . }}{{ else }}{{ toJson .Values.central.tolerations }}{{ end }}
      {{- include "weir.pullSecrets" . | nindent 6 }}
      affinity:
        # Two servers must never open the same database file.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels:
                  app: ovn-central
              topologyKey: kubernetes.io/hostname
      containers:
        - name: ovn-central
          image: {{ include "weir.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: ["/kube-ovn/weir-central", "run"]
          env:
            {{- include "weir.apiServerEnv" . | nindent 12 }}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            {{- include "weir.tlsEnv" . | nindent 12 }}
            {{- if not $external }}
            - {name: WEIR_TLS_SECRET, value: {{ trim .Values.tls.secretName | quote }}}
            - {name: WEIR_TLS_SECRET_KEYS, value: {{ with .Values.tls.keys }}{{ join "," (list .ca .cert .key) | quote }}{{ end }}}
            {{- end }}
            - {name: OVN_NORTHD_N_THREADS, value: {{ quote .Values.ovn.northdThreads }}}
            - {name: OVN_NORTHD_SHORTCUTS, value: {{ quote .Values.ovn.northdShortcuts }}}
            - {name: OVN_ELECTION_TIMER, value: {{ quote .Values.ovn.electionTimer }}}
            {{- if .Values.ovn.alwaysRaft }}
            {{- if $single }}{{ fail "ovn.alwaysRaft does not work with ovn.volume or ovn.external" }}{{ end }}
            - {name: OVN_ALWAYS_RAFT, value: "true"}
            {{- end }}
            - {name: WEIR_LOG, value: {{ quote .Values.logLevel }}}
            {{- include "weir.nodeCertificatesEnv" . | nindent 12 }}
            {{- if $external }}
            - {name: OVN_EXTERNAL_NB, value: {{ include "weir.externalNB" . }}}
            - {name: OVN_EXTERNAL_SB, value: {{ include "weir.externalSB" . }}}
            {{- else if $claim }}
            - {name: OVN_VOLUME, value: /var/lib/weir}
            {{- end }}
            {{- if include "weir.ipsec" . }}
            - {name: OVN_IPSEC, value: "true"}
            - {name: OVN_IPSEC_FORCE_UDP, value: {{ quote (or .Values.ipsec.forceUDP false) }}}
            {{- end }}
            {{- range .Values.central.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          securityContext:
            runAsUser: 0
            # Host paths are not relabelled.
            seLinuxOptions: {type: spc_t}
            privileged: false
            allowPrivilegeEscalation: false
            capabilities:
              drop: ["ALL"]
              # Files of an earlier Kube-OVN may belong to another user.
              add: ["DAC_OVERRIDE"]
          resources: {{ toJson .Values.central.resources }}
          readinessProbe:
            exec: {command: ["/kube-ovn/weir-central", "probe"]}
            periodSeconds: 3
            timeoutSeconds: 15
          livenessProbe:
            exec: {command: ["/kube-ovn/weir-central", "probe", "--live"]}
            periodSeconds: 15
            failureThreshold: 6
            # A node that is short of CPU answers late.
            timeoutSeconds: 60
          volumeMounts:
            - {name: ovn-run, mountPath: /run/ovn}
            - {name: ovn-etc, mountPath: /etc/ovn}
            - {name: members, mountPath: /etc/weir, readOnly: true}
            - {name: ic-tls, mountPath: /var/run/ic-tls, readOnly: true}
            {{- if $claim }}
            - {name: volume, mountPath: /var/lib/weir}
            {{- end }}
            {{- include "weir.tlsMount" . | nindent 12 }}
      volumes:
        - name: ovn-run
          hostPath: {path: {{ quote .Values.hostPaths.ovnRun }}, type: DirectoryOrCreate}
        - name: ovn-etc
          hostPath: {path: {{ quote .Values.hostPaths.ovnData }}, type: DirectoryOrCreate}
        - name: members
          configMap: {name: ovn-databases}
        - name: ic-tls
          secret: {secretName: ovn-ic-tls, optional: true}
        {{- if $claim }}
        - name: volume
          persistentVolumeClaim: {claimName: {{ quote $claim }}}
        {{- end }}
        {{- include "weir.tlsVolume" . | nindent 8 }}
