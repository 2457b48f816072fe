apiVersion: v1
kind: ServiceAccount
metadata:
  name: ovn-ovs
  namespace: {{ quote .Release.Namespace }}
# No role: the pod does not talk to the API server.
automountServiceAccountToken: false
{{- range $suffix := list "" "-dpdk" }}
{{- $dpdk := ne $suffix "" }}
{{- if or (not $dpdk) (include "weir.dpdk" $) }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovs-ovn{{ $suffix }}
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    kubernetes.io/description: Open vSwitch {{ if $dpdk }}with DPDK {{ end }}and ovn-controller
spec:
  selector:
    matchLabels:
      app: ovs{{ $suffix }}
  updateStrategy:
    # Restarting OVS can interrupt traffic, so the operator chooses when.
    type: OnDelete
  template:
    metadata:
      annotations:
        {{ include "weir.defaultsAnnotation" $ }}
      labels:
        app: ovs{{ $suffix }}
        component: network
        type: infra
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      serviceAccountName: ovn-ovs
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      nodeSelector:
        kubernetes.io/os: linux
      {{- if $dpdk }}
        ovn.kubernetes.io/ovs_dp_type: userspace
      {{- else if include "weir.dpdk" $ }}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: ovn.kubernetes.io/ovs_dp_type, operator: NotIn, values: [userspace]}]
      {{- end }}
      tolerations: {{ toJson $.Values.ovs.tolerations }}
      {{- include "weir.pullSecrets" $ | nindent 6 }}
      containers:
        - name: openvswitch
          {{- if $dpdk }}
          image: {{ include "weir.dpdkImage" $ | quote }}
          {{- else }}
          image: {{ include "weir.image" $ | quote }}
          {{- end }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: ["/kube-ovn/start-ovs-ovn.sh"]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- include "weir.tlsEnv" $ | nindent 12 }}
            - {name: OVS_DATAPATH_TYPE, value: {{ if $dpdk }}netdev{{ else }}{{ include "weir.keyword" $.Values.networking.datapath }}{{ end }}}
            - {name: TUNNEL_TYPE, value: {{ include "weir.keyword" $.Values.networking.tunnelType }}}
            {{- if $.Values.networking.flowBasedTunnels }}
            - {name: FLOW_BASED_TUNNELS, value: "true"}
            {{- end }}
            {{- if $dpdk }}
            - {name: DPDK, value: "true"}
            - {name: DPDK_CONFIG, value: {{ join "\n" (or $.Values.dpdk.config list) | quote }}}
            - {name: DPDK_TUNNEL_BRIDGE, value: {{ or (trim $.Values.networking.tunnelBridge) "br-phy" | quote }}}
            {{- else if eq (include "weir.keyword" $.Values.networking.datapath) "netdev" }}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            {{- with trim $.Values.networking.tunnelInterface }}
            - {name: TUNNEL_INTERFACE, value: {{ quote . }}}
            {{- end }}
            {{- end }}
            {{- include "weir.nodeCertificatesEnv" $ | nindent 12 }}
            {{- range $.Values.ovs.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          securityContext:
            # Loads kernel modules, and with the userspace datapath opens /dev/net/tun.
            privileged: true
            runAsUser: 0
          resources:
            {{- if not $dpdk }} {{ toJson $.Values.ovs.resources }}
            {{- else if $.Values.dpdk.resources }} {{ toJson $.Values.dpdk.resources }}
            {{- else }}
            requests: {cpu: "1", memory: 500Mi}
            {{- if $.Values.dpdk.hugepages }}
            limits: {hugepages-2Mi: 1Gi}
            {{- end }}
            {{- end }}
          startupProbe:
            # A variable, because an older image would reject a new argument.
            exec: {command: ["env", "STARTUP_PROBE=true", "/kube-ovn/healthcheck.sh", "ovs"]}
            periodSeconds: 2
            failureThreshold: 300
            timeoutSeconds: 15
          readinessProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "ovs"]}
            periodSeconds: 15
            timeoutSeconds: 15
          livenessProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "ovs", "live"]}
            periodSeconds: 15
            # A last resort: the start script restarts a process that hangs within about a minute.
            failureThreshold: 20
            timeoutSeconds: 60
          volumeMounts:
            {{- if $dpdk }}
            # The daemon mounts the volumes with vhost-user sockets there.
            - {name: ovs-run, mountPath: /run/openvswitch, mountPropagation: HostToContainer}
            - {name: dpdk-config, mountPath: /opt/ovs-config, readOnly: true}
            {{- if $.Values.dpdk.hugepages }}
            - {name: hugepages, mountPath: /dev/hugepages}
            {{- end }}
            {{- else }}
            - {name: ovs-run, mountPath: /run/openvswitch}
            {{- end }}
            - {name: ovn-run, mountPath: /run/ovn}
            - {name: ovs-etc, mountPath: /etc/openvswitch}
            {{- if $.Values.hostPaths.modules }}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
            {{- end }}
            - {name: members, mountPath: /etc/weir, readOnly: true}
            {{- if not (include "weir.nodeCertificates" $) }}
            {{- include "weir.tlsMount" $ | nindent 12 }}
            {{- end }}
      volumes:
        {{- if $dpdk }}
        - name: dpdk-config
          hostPath: {path: {{ or $.Values.dpdk.configPath "/opt/ovs-config" | quote }}, type: DirectoryOrCreate}
        {{- if $.Values.dpdk.hugepages }}
        - name: hugepages
          emptyDir: {medium: HugePages}
        {{- end }}
        {{- end }}
        - name: ovs-run
          hostPath: {path: {{ quote $.Values.hostPaths.ovsRun }}, type: DirectoryOrCreate}
        - name: ovn-run
          hostPath: {path: {{ quote $.Values.hostPaths.ovnRun }}, type: DirectoryOrCreate}
        - name: ovs-etc
          hostPath: {path: {{ quote $.Values.hostPaths.ovsData }}, type: DirectoryOrCreate}
        {{- if $.Values.hostPaths.modules }}
        - name: modules
          hostPath: {path: {{ quote $.Values.hostPaths.modules }}, type: DirectoryOrCreate}
        {{- end }}
        - name: members
          configMap: {name: ovn-databases}
        {{- if not (include "weir.nodeCertificates" $) }}
        {{- include "weir.tlsVolume" $ | nindent 8 }}
        {{- end }}
{{- end }}
{{- end }}
