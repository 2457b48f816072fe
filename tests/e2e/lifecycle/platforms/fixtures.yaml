# How each platform's Kube-OVN differs from ../migrate/kube-ovn.yaml.
#
#   edits       text replacements in that file
#   nodeLabel   the label of its database nodes
#   workloads   its other workloads, which start no pods
#   managed     metadata of the controller's Deployment (not on a lab)
#   objects     objects of kubeovn.io (not on a lab)
#   refused     what `weir migrate` must name
#   values      what it must derive
harvester:
  version: v1.16.2
  nodeLabel: node-role.kubernetes.io/control-plane=true
  edits:
    - ["kube-ovn/role: master", 'node-role.kubernetes.io/control-plane: "true"']
    - [--non-primary-cni-mode=false, --non-primary-cni-mode=true]
    - &external-vpc [--enable-lb-svc=false, --enable-external-vpc=true]
    - ["value: geneve", "value: vxlan"]
    - ["@SSL@", "false"]
    - [05-kube-ovn, 90-kube-ovn]
  managed:
    ownerReferences: [{apiVersion: kubeovn.io/v1, kind: Configuration, name: kubeovn}]
  workloads:
    - apiVersion: apps/v1
      kind: Deployment
      metadata: {name: kubeovn-operator-controller-manager, namespace: kube-system}
      spec:
        replicas: 0
        selector: {matchLabels: {app: operator}}
        template:
          metadata: {labels: {app: operator}}
          spec: {containers: [{name: manager, image: operator}]}
  objects:
    - {apiVersion: kubeovn.io/v1, kind: Configuration, metadata: {name: kubeovn, namespace: kube-system}}
    - {apiVersion: kubeovn.io/v1, kind: Subnet, metadata: {name: inside}, spec: {gateway: 172.20.10.1}}
    - {apiVersion: kubeovn.io/v1, kind: VpcNatGateway, metadata: {name: nat}, spec: {subnet: inside, lanIp: 172.20.10.1}}
  refused: [gateway-restart, lanIp, managed]
  values: {/networking/secondary: true, /networking/tunnelType: vxlan, /ovn/alwaysRaft: true}

genestack:
  version: v1.15.4
  edits:
    - *external-vpc
    - ['OVN_NORTHD_N_THREADS, value: "2"', 'PROBE_INTERVAL, value: "60000"']
    # Makes the stand-in a chassis, so that instances have a network.
    - ['HW_OFFLOAD, value: "false"', "CHASSIS_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}"]
  workloads:
    - {apiVersion: v1, kind: Namespace, metadata: {name: openstack}}
    - apiVersion: apps/v1
      kind: Deployment
      metadata: {name: neutron-server, namespace: openstack}
      spec:
        replicas: 0
        selector: {matchLabels: {app: neutron-server}}
        template:
          metadata: {labels: {app: neutron-server}}
          spec:
            containers: [{name: server, image: neutron, env: [{name: NB, value: "ssl:ovn-nb.kube-system:6641"}]}]
    - apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: ovn-setup, namespace: openstack}
      spec:
        selector: {matchLabels: {app: ovn-setup}}
        template:
          metadata: {labels: {app: ovn-setup}}
          spec:
            nodeSelector: {openstack-network-node: enabled}
            containers: [{name: setup, image: setup}]
            volumes: [{name: ovs, hostPath: {path: /var/run/openvswitch}}]
    - apiVersion: batch/v1
      kind: CronJob
      metadata: {name: ovn-backup, namespace: kube-system}
      spec:
        schedule: "@daily"
        suspend: true
        jobTemplate:
          spec:
            template:
              spec:
                serviceAccountName: ovn
                restartPolicy: Never
                containers: [{name: backup, image: kube-ovn, command: [/kube-ovn/kubectl-ko, nb, backup]}]
  refused: [database-clients, service-accounts]
  values: {/central/extraEnv: [{name: PROBE_INTERVAL, value: "60000"}]}

kube-dc:
  version: v1.15.4
  edits: [*external-vpc]
  workloads:
    - kind: Deployment
      metadata: {name: manager, namespace: kube-dc}
      spec: {template: {spec: {containers: [{args: ["--ovn-db=tcp:192.0.2.1:6641"]}]}}}
  refused: [database-clients]
  values: {/ovn/members: [192.0.2.1]}

cozystack:
  version: v1.15.10
  namespace: cozy-kubeovn
  nodeLabel: node-role.kubernetes.io/control-plane=
  edits:
    - ["kube-ovn/role: master", 'node-role.kubernetes.io/control-plane: ""']
    - *external-vpc
    - [--enable-np=true, --enable-np=false]
    - [--gc-interval=360, --enable-lb=false]
    - [/etc/origin/ovn-data, /var/lib/ovn]
    - [/etc/origin/openvswitch, /var/lib/openvswitch]
    - [05-kube-ovn, 10-kube-ovn]
  managed:
    labels: {helm.toolkit.fluxcd.io/name: kubeovn}
  workloads:
    - {kind: Deployment, metadata: {name: kube-ovn-plunger}}
  refused: [managed]
  values: {/ovn/alwaysRaft: true, /ovn/nodeLabel/value: "", /hostPaths/ovnData: /var/lib/ovn}

kubespray:
  version: v1.12.21
  edits:
    - *external-vpc
    - [veth-pair, veth_pair]
    - [--np-enforcement=standard, --pod-default-fip-type=]
  refused: []
  values: {/networking/podCIDR: 10.16.0.0/16}

microk8s:
  version: v1.13.8
  edits:
    - *external-vpc
    - ["{path: /opt/cni/bin}", "{path: /var/snap/microk8s/current/opt/cni/bin}"]
    - ["{path: /etc/cni/net.d}", "{path: /var/snap/microk8s/current/args/cni-network}"]
  refused: []
  values: {/hostPaths/cniConf: /var/snap/microk8s/current/args/cni-network}

kubekey:
  version: v1.15.0
  refused: []
  values: {/networking/mode: overlay}
