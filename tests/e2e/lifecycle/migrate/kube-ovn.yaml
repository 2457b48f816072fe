# Stand-ins for the objects that Kube-OVN's install.sh and chart v1 create: the same names, selectors,
# strategies, roleRefs, commands, flags and mounts. stand-in.sh takes the place of its programs.
# Words between @ signs are replaced. Containers get their image, and pods their common fields, from the test.
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: ovn}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: ovn-ovs}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: kube-ovn-cni}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: kube-ovn-app}}

- apiVersion: &rbac rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata: {name: "system:ovn"}
  rules:
    - {apiGroups: [kubeovn.io], resources: ["*"], verbs: ["*"]}
    - {apiGroups: [k8s.cni.cncf.io], resources: ["*"], verbs: [get, list, watch]}
    - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: ["*"]}
    - apiGroups: ["", apps, discovery.k8s.io, networking.k8s.io]
      resources: [pods, nodes, namespaces, services, statefulsets, deployments, endpointslices, networkpolicies]
      verbs: [get, list, watch]
- {apiVersion: *rbac, kind: ClusterRole, metadata: {name: "system:ovn-ovs"}, rules: &pods [{apiGroups: [""], resources: [pods], verbs: [get]}]}
- {apiVersion: *rbac, kind: ClusterRole, metadata: {name: "system:kube-ovn-cni"}, rules: *pods}
- {apiVersion: *rbac, kind: ClusterRole, metadata: {name: "system:kube-ovn-app"}, rules: *pods}

- apiVersion: *rbac
  kind: ClusterRoleBinding
  metadata: {name: ovn}
  roleRef: {apiGroup: &group rbac.authorization.k8s.io, kind: ClusterRole, name: "system:ovn"}
  subjects: &ovn [{kind: ServiceAccount, name: ovn, namespace: kube-system}]
- apiVersion: *rbac
  kind: ClusterRoleBinding
  metadata: {name: ovn-ovs}
  roleRef: {apiGroup: *group, kind: ClusterRole, name: "system:ovn-ovs"}
  subjects: [{kind: ServiceAccount, name: ovn-ovs, namespace: kube-system}]
- apiVersion: *rbac
  kind: ClusterRoleBinding
  metadata: {name: kube-ovn-cni}
  roleRef: {apiGroup: *group, kind: ClusterRole, name: "system:kube-ovn-cni"}
  subjects: &cni [{kind: ServiceAccount, name: kube-ovn-cni, namespace: kube-system}]
- apiVersion: *rbac
  kind: ClusterRoleBinding
  metadata: {name: kube-ovn-app}
  roleRef: {apiGroup: *group, kind: ClusterRole, name: "system:kube-ovn-app"}
  subjects: &app [{kind: ServiceAccount, name: kube-ovn-app, namespace: kube-system}]
- apiVersion: *rbac
  kind: RoleBinding
  metadata: {name: ovn}
  roleRef: &reader {apiGroup: *group, kind: Role, name: extension-apiserver-authentication-reader}
  subjects: *ovn
- {apiVersion: *rbac, kind: RoleBinding, metadata: {name: kube-ovn-cni}, roleRef: *reader, subjects: *cni}
- {apiVersion: *rbac, kind: RoleBinding, metadata: {name: kube-ovn-app}, roleRef: *reader, subjects: *app}

- apiVersion: v1
  kind: Service
  metadata: {name: ovn-nb}
  spec: {selector: {app: ovn-central, ovn-nb-leader: "true"}, ports: [{name: ovn-nb, port: 6641}]}
- apiVersion: v1
  kind: Service
  metadata: {name: ovn-sb}
  spec: {selector: {app: ovn-central, ovn-sb-leader: "true"}, ports: [{name: ovn-sb, port: 6642}]}
- apiVersion: v1
  kind: Service
  metadata: {name: ovn-northd}
  spec: {selector: {app: ovn-central, ovn-northd-leader: "true"}, ports: [{name: ovn-northd, port: 6643}]}
- apiVersion: v1
  kind: Service
  metadata: {name: kube-ovn-controller}
  spec: {selector: {app: kube-ovn-controller}, ports: [{name: metrics, port: 10660}]}
- apiVersion: v1
  kind: Service
  metadata: {name: kube-ovn-cni}
  spec: {selector: {app: kube-ovn-cni}, ports: [{name: metrics, port: 10665}]}
- apiVersion: v1
  kind: Service
  metadata: {name: kube-ovn-monitor}
  spec: {selector: {app: kube-ovn-monitor}, ports: [{name: metrics, port: 10661}]}

- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: ovn-central}
  spec:
    replicas: @REPLICAS@
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
    selector: {matchLabels: {app: ovn-central}}
    template:
      metadata: {labels: {app: ovn-central, component: network, type: infra}}
      spec:
        serviceAccountName: ovn-ovs
        nodeSelector: {kubernetes.io/os: linux, kube-ovn/role: master}
        tolerations: &tolerations
          - {effect: NoSchedule, operator: Exists}
          - {effect: NoExecute, operator: Exists}
          - {key: CriticalAddonsOnly, operator: Exists}
        affinity:
          podAntiAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              - {labelSelector: {matchLabels: {app: ovn-central}}, topologyKey: kubernetes.io/hostname}
        initContainers:
          - name: hostpath-init
            command: [chown, -R, "65534:65534", /var/run/ovn, /etc/ovn]
            volumeMounts:
              - &ovn-run-mount {name: host-run-ovn, mountPath: /var/run/ovn}
              - &ovn-etc-mount {name: host-config-ovn, mountPath: /etc/ovn}
        containers:
          - name: ovn-central
            command: [bash, /kube-ovn/start-db.sh]
            securityContext: {runAsUser: 65534}
            env:
              - &ssl {name: ENABLE_SSL, value: "@SSL@"}
              - {name: NODE_IPS, value: "@MEMBERS@"}
              - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
              - {name: OVN_NORTHD_N_THREADS, value: "2"}
            readinessProbe: &ready {exec: {command: [test, -e, /tmp/ready]}, periodSeconds: 2, timeoutSeconds: 15}
            volumeMounts: [*ovn-run-mount, *ovn-etc-mount, {name: kube-ovn-tls, mountPath: /var/run/tls}]
        volumes:
          - &ovn-run {name: host-run-ovn, hostPath: {path: /run/ovn}}
          - {name: host-config-ovn, hostPath: {path: /etc/origin/ovn-data}}
          - {name: kube-ovn-tls, secret: {secretName: kube-ovn-tls, optional: true}}

- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: ovs-ovn}
  spec:
    updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
    selector: {matchLabels: {app: ovs}}
    template:
      metadata: {labels: {app: ovs, component: network, type: infra}}
      spec:
        serviceAccountName: ovn-ovs
        hostPID: true
        nodeSelector: &linux {kubernetes.io/os: linux}
        tolerations: *tolerations
        containers:
          - name: openvswitch
            command: [/kube-ovn/start-ovs.sh]
            securityContext: {privileged: true}
            env:
              - *ssl
              - {name: HW_OFFLOAD, value: "false"}
              - {name: TUNNEL_TYPE, value: geneve}
              - {name: OVN_DB_IPS, value: "@MEMBERS@"}
              - {name: OVN_REMOTE_PROBE_INTERVAL, value: "20000"}
            readinessProbe: *ready
            volumeMounts:
              - *ovn-run-mount
              - {name: host-run-ovs, mountPath: /var/run/openvswitch}
              - {name: host-config-openvswitch, mountPath: /etc/openvswitch}
        volumes:
          - *ovn-run
          - {name: host-run-ovs, hostPath: {path: /run/openvswitch}}
          - {name: host-config-openvswitch, hostPath: {path: /etc/origin/openvswitch}}

- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: kube-ovn-controller}
  spec:
    replicas: 1
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0%, maxUnavailable: 100%}}
    selector: {matchLabels: {app: kube-ovn-controller}}
    template:
      metadata: {labels: {app: kube-ovn-controller, component: network, type: infra}}
      spec:
        serviceAccountName: ovn
        nodeSelector: *linux
        tolerations: [{effect: NoSchedule, operator: Exists}, {key: CriticalAddonsOnly, operator: Exists}]
        containers:
          - name: kube-ovn-controller
            args:
              - /kube-ovn/start-controller.sh
              - --default-ls=ovn-default
              - --default-cidr=10.16.0.0/16
              - --default-gateway=10.16.0.1
              - --default-exclude-ips=
              - --node-switch-cidr=100.64.0.0/16
              - --service-cluster-ip-range=10.96.0.0/16
              - --network-type=geneve
              - --default-interface-name=
              - --default-vlan-id=100
              - --enable-np=true
              - --np-enforcement=standard
              - --cluster-router=ovn-cluster
              - --pod-nic-type=veth-pair
              - --keep-vm-ip=true
              - --ls-dnat-mod-dl-dst=true
              - --ls-ct-skip-dst-lport-ips=true
              - --enable-live-migration-optimize=true
              - --skip-conntrack-dst-cidrs=
              - --non-primary-cni-mode=false
              - --ovsdb-con-timeout=3
              - --inspect-interval=20
              - --enable-eip-snat=true
              - --enable-lb-svc=false
              - --enable-ovn-ipsec=false
              - --node-local-dns-ip=
              - --gc-interval=360
              - --logtostderr=false
              - --log_file=/var/log/kube-ovn/kube-ovn-controller.log
              - --image=localhost/kube-ovn-stand-in:v1.16.2
            env: [*ssl, {name: OVN_DB_IPS, value: "@MEMBERS@"}]

- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: kube-ovn-cni}
  spec:
    selector: {matchLabels: {app: kube-ovn-cni}}
    template:
      metadata: {labels: {app: kube-ovn-cni, component: network, type: infra}}
      spec:
        serviceAccountName: kube-ovn-cni
        nodeSelector: *linux
        tolerations: *tolerations
        initContainers:
          - name: install-cni
            command: [/kube-ovn/install-cni.sh, --cni-conf-dir=/etc/cni/net.d, --cni-conf-name=05-kube-ovn.conflist]
            volumeMounts: [{name: cni-bin, mountPath: /opt/cni/bin}, {name: cni-conf, mountPath: /etc/cni/net.d}]
        containers:
          - name: cni-server
            command: [bash, /kube-ovn/start-cniserver.sh]
            args:
              - --enable-mirror=false
              - --encap-checksum=true
              - --service-cluster-ip-range=10.96.0.0/16
              - --iface=eth1
              - --dpdk-tunnel-iface=br-phy
              - --network-type=geneve
              - --default-interface-name=
              - --logtostderr=false
              - --log_file=/var/log/kube-ovn/kube-ovn-cni.log
              - --kubelet-dir=/var/lib/kubelet
              - --enable-tproxy=false
              - --ovs-vsctl-concurrency=100
            volumeMounts: [{name: host-ns, mountPath: /var/run/netns}]
        volumes:
          - {name: cni-bin, hostPath: {path: /opt/cni/bin}}
          - {name: cni-conf, hostPath: {path: /etc/cni/net.d}}
          - {name: host-ns, hostPath: {path: /var/run/netns}}

- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: kube-ovn-monitor}
  spec:
    replicas: 1
    selector: {matchLabels: {app: kube-ovn-monitor}}
    template:
      metadata: {labels: {app: kube-ovn-monitor}}
      spec:
        serviceAccountName: kube-ovn-app
        nodeSelector: *linux
        tolerations: *tolerations
        containers: [{name: kube-ovn-monitor, command: [sleep, infinity]}]

# On the host network, since the stand-ins provide no other. The test adds a port for it.
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: kube-ovn-pinger}
  spec:
    selector: {matchLabels: {app: kube-ovn-pinger}}
    template:
      metadata: {labels: {app: kube-ovn-pinger}}
      spec:
        serviceAccountName: kube-ovn-app
        nodeSelector: *linux
        tolerations: *tolerations
        containers: [{name: pinger, command: [sleep, infinity]}]

# Its Service does not exist, so the API server sends nothing.
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: {name: kube-ovn-webhook}
  webhooks:
    - name: pod-ip-validating.kube-ovn.io
      rules: [{operations: [CREATE, UPDATE, DELETE], apiGroups: [kubeovn.io], apiVersions: [v1], resources: [subnets]}]
      failurePolicy: Ignore
      admissionReviewVersions: [v1]
      sideEffects: None
      clientConfig: {service: {namespace: kube-system, name: kube-ovn-webhook, path: /validating}}
