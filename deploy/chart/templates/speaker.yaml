{{- /* The values of an earlier release, which `--reuse-values` keeps, have no `speaker`. */ -}}
{{- with .Values.speaker }}
{{- if .enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-ovn-speaker
  namespace: {{ quote $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:kube-ovn-speaker
rules:
  - apiGroups: [""]
    resources: [nodes, pods, services]
    verbs: [list, watch]
  - apiGroups: [kubeovn.io]
    resources: [bgp-confs, subnets, ips, vips, vpc-nat-gateways, iptables-eips, ovn-eips, ovn-fips, ovn-snat-rules, ovn-dnat-rules]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kube-ovn-speaker
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:kube-ovn-speaker"}
subjects:
  - {kind: ServiceAccount, name: kube-ovn-speaker, namespace: {{ quote $.Release.Namespace }}}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-speaker
  namespace: {{ quote $.Release.Namespace }}
  labels:
    app: kube-ovn-speaker
spec:
  selector:
    app: kube-ovn-speaker
  ports:
    - {name: metrics, port: 10667}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-ovn-speaker
  namespace: {{ quote $.Release.Namespace }}
spec:
  selector:
    matchLabels:
      app: kube-ovn-speaker
  template:
    metadata:
      labels:
        app: kube-ovn-speaker
        component: network
        type: infra
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      serviceAccountName: kube-ovn-speaker
      nodeSelector: {kubernetes.io/os: linux, ovn.kubernetes.io/bgp: "true"}
      tolerations: {{ toJson .tolerations }}
      {{- include "weir.pullSecrets" $ | nindent 6 }}
      containers:
        - name: kube-ovn-speaker
          image: {{ include "weir.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [/kube-ovn/kube-ovn-speaker]
          args: {{ toJson .args }}
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            {{- with .passwordSecret }}
            - {name: BGP_AUTH_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password}}}
            {{- end }}
            {{- include "weir.apiServerEnv" $ | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            # For port 179, in passive mode.
            runAsUser: 0
            capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
          resources: {{ toJson .resources }}
          readinessProbe:
            httpGet: {path: /readyz, port: 10667}
            periodSeconds: 3
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- range $index, $name := .peerSecrets }}
            - {name: "secret-{{ $index }}", mountPath: "/etc/bgp-secrets/{{ $name }}", readOnly: true}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {medium: Memory}
        {{- range $index, $name := .peerSecrets }}
        - {name: "secret-{{ $index }}", secret: {secretName: {{ quote $name }}, optional: true}}
        {{- end }}
{{- end }}
{{- end }}
