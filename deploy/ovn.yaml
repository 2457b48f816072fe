# OVN and Open vSwitch: the databases with ovn-northd on one node, and on every node
# the switch with ovn-controller. Rendered by `weir manifests`: ${NAME} is filled in,
# a line whose ${NAME} is empty is left out.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ovn-ovs
  namespace: kube-system
# No role: neither pod talks to the API server.
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  name: ovn-nb
  namespace: kube-system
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
  namespace: kube-system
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
  namespace: kube-system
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
  namespace: kube-system
  annotations:
    kubernetes.io/description: OVN northbound and southbound database and ovn-northd
spec:
  replicas: 1
  strategy:
    # Two servers must never open the same database file.
    type: Recreate
  selector:
    matchLabels:
      app: ovn-central
  template:
    metadata:
      labels:
        app: ovn-central
        component: network
        type: infra
        # The single member is always the leader.
        ovn-nb-leader: "true"
        ovn-sb-leader: "true"
        ovn-northd-leader: "true"
    spec:
      hostNetwork: true
      priorityClassName: system-cluster-critical
      serviceAccountName: ovn-ovs
      automountServiceAccountToken: false
      nodeSelector:
        kubernetes.io/os: linux
        kube-ovn/role: master
      tolerations:
        - effect: NoSchedule
          operator: Exists
        - effect: NoExecute
          operator: Exists
        - key: CriticalAddonsOnly
          operator: Exists
      containers:
        - name: ovn-central
          image: "${IMAGE}"
          imagePullPolicy: IfNotPresent
          command: ["/kube-ovn/start-ovn-central.sh"]
          env:
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            - {name: OVN_NORTHD_N_THREADS, value: "1"}
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            capabilities:
              drop: ["ALL"]
              # Files of an earlier Kube-OVN may belong to another user.
              add: ["DAC_OVERRIDE"]
          resources:
            requests: {cpu: 100m, memory: 100Mi}
          startupProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "central"]}
            periodSeconds: 2
            failureThreshold: 60
            timeoutSeconds: 15
          readinessProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "central"]}
            periodSeconds: 15
            timeoutSeconds: 15
          livenessProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "central", "live"]}
            periodSeconds: 15
            failureThreshold: 5
            timeoutSeconds: 15
          volumeMounts:
            - {name: ovn-run, mountPath: /run/ovn}
            - {name: ovn-etc, mountPath: /etc/ovn}
      volumes:
        - name: ovn-run
          hostPath: {path: /run/ovn, type: DirectoryOrCreate}
        - name: ovn-etc
          hostPath: {path: /etc/origin/ovn, type: DirectoryOrCreate}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovs-ovn
  namespace: kube-system
  annotations:
    kubernetes.io/description: Open vSwitch and ovn-controller
spec:
  selector:
    matchLabels:
      app: ovs
  updateStrategy:
    # Restarting OVS can interrupt traffic, so the operator chooses when.
    type: OnDelete
  template:
    metadata:
      labels:
        app: ovs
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
      tolerations:
        - operator: Exists
      containers:
        - name: openvswitch
          image: "${IMAGE}"
          imagePullPolicy: IfNotPresent
          command: ["/kube-ovn/start-ovs-ovn.sh"]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: OVN_SB_ADDR, value: "${SB_ADDR}"}
            - {name: OVS_DATAPATH_TYPE, value: "${DATAPATH}"}
            - {name: TUNNEL_TYPE, value: "${TUNNEL_TYPE}"}
          securityContext:
            # Loads kernel modules, and with the userspace datapath opens /dev/net/tun.
            privileged: true
          resources:
            requests: {cpu: 200m, memory: 200Mi}
          startupProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "ovs"]}
            periodSeconds: 2
            failureThreshold: 60
            timeoutSeconds: 15
          readinessProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "ovs"]}
            periodSeconds: 15
            timeoutSeconds: 15
          livenessProbe:
            exec: {command: ["/kube-ovn/healthcheck.sh", "ovs", "live"]}
            periodSeconds: 15
            failureThreshold: 5
            timeoutSeconds: 15
          volumeMounts:
            - {name: ovs-run, mountPath: /run/openvswitch}
            - {name: ovn-run, mountPath: /run/ovn}
            - {name: ovs-etc, mountPath: /etc/openvswitch}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
      volumes:
        - name: ovs-run
          hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}
        - name: ovn-run
          hostPath: {path: /run/ovn, type: DirectoryOrCreate}
        - name: ovs-etc
          hostPath: {path: /etc/origin/openvswitch, type: DirectoryOrCreate}
        - name: modules
          hostPath: {path: /lib/modules, type: DirectoryOrCreate}
