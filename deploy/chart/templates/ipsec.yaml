{{- if include "weir.ipsec" . }}
# ovn-central fills both. No pod mounts the Secret, so no kubelet may read it.
apiVersion: v1
kind: Secret
metadata:
  name: ovn-ipsec-ca
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovn-ipsec
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weir-ipsec-signer
  namespace: {{ quote .Release.Namespace }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [ovn-ipsec-ca], verbs: [get, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [ovn-ipsec], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weir-ipsec-signer
  namespace: {{ quote .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-ipsec-signer}
subjects:
  - {kind: ServiceAccount, name: ovn-central, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-ipsec-signer
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [list, watch]}
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [patch]
  - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [kubeovn.io/signer], verbs: [approve, sign]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-ipsec-signer
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-ipsec-signer}
subjects:
  - {kind: ServiceAccount, name: ovn-central, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-ipsec
rules:
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-ipsec
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-ipsec}
subjects:
  - {kind: ServiceAccount, name: kube-ovn-cni, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovn-ipsec
  namespace: {{ quote .Release.Namespace }}
  annotations:
    kubernetes.io/description: strongSwan and Open vSwitch's IPsec monitor
spec:
  selector:
    matchLabels:
      app: ovn-ipsec
  template:
    metadata:
      labels:
        app: ovn-ipsec
        component: network
        type: infra
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      serviceAccountName: ovn-ovs
      automountServiceAccountToken: false
      nodeSelector:
        kubernetes.io/os: linux
      tolerations: {{ toJson .Values.ovs.tolerations }}
      {{- include "weir.pullSecrets" . | nindent 6 }}
      containers:
        - name: ipsec
          image: {{ include "weir.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: ["/kube-ovn/start-ipsec.sh"]
          env:
            - {name: STRONGSWAN_CONF, value: /kube-ovn/ipsec/strongswan.conf}
          securityContext:
            # Writes net.core.xfrm_acq_expires.
            privileged: true
            runAsUser: 0
          resources:
            requests: {cpu: 10m, memory: 50Mi}
          readinessProbe:
            exec: {command: ["sh", "-c", "test -s /run/ovs-monitor-ipsec.pid && /usr/lib/ipsec/stroke status"]}
            periodSeconds: 15
            timeoutSeconds: 15
          volumeMounts:
            - {name: ovs-run, mountPath: /run/openvswitch}
            - {name: ovn-run, mountPath: /run/ovn}
      volumes:
        - name: ovs-run
          hostPath: {path: {{ quote .Values.hostPaths.ovsRun }}, type: DirectoryOrCreate}
        - name: ovn-run
          hostPath: {path: {{ quote .Values.hostPaths.ovnRun }}, type: DirectoryOrCreate}
{{- end }}
