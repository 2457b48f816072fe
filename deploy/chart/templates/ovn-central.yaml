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
  # The leader labels.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, patch]
  # The IDs of the Raft clusters are annotations of the member list.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [ovn-databases]
    verbs: [get, patch]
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
  members: {{ join "," .Values.ovn.members | quote }}
  {{- with .Values.ovn.relays }}
  relays: {{ quote . }}
  {{- end }}
  {{- if include "weir.nodeCertificates" . }}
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
  replicas: {{ include "weir.memberCount" . }}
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
        kube-ovn/role: master
      tolerations: {{ toJson .Values.central.tolerations }}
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
            - {name: ENABLE_SSL, value: {{ quote .Values.tls.enabled }}}
            - {name: OVN_NORTHD_N_THREADS, value: {{ quote .Values.ovn.northdThreads }}}
            - {name: OVN_ELECTION_TIMER, value: {{ quote .Values.ovn.electionTimer }}}
            - {name: WEIR_LOG, value: {{ quote .Values.logLevel }}}
            {{- include "weir.nodeCertificatesEnv" . | nindent 12 }}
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
            {{- include "weir.tlsMount" . | nindent 12 }}
      volumes:
        - name: ovn-run
          hostPath: {path: {{ quote .Values.hostPaths.ovnRun }}, type: DirectoryOrCreate}
        - name: ovn-etc
          hostPath: {path: {{ quote .Values.hostPaths.ovnData }}, type: DirectoryOrCreate}
        - name: members
          configMap: {name: ovn-databases}
        {{- include "weir.tlsVolume" . | nindent 8 }}
