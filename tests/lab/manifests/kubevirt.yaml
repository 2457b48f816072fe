# KubeVirt's operator and settings. The API server reaches webhooks through n1.
apiVersion: apps/v1
kind: Deployment
metadata: {name: virt-operator, namespace: kubevirt}
spec:
  selector:
    matchLabels: {kubevirt.io: virt-operator}
  template:
    metadata:
      labels: {kubevirt.io: virt-operator, name: virt-operator}
    spec:
      serviceAccountName: kubevirt-operator
      nodeSelector: {kubernetes.io/hostname: n1}
      containers:
        - name: virt-operator
          image: &image localhost/kubevirt:lab
          command: [virt-operator, --port, "8443"]
          ports: [{name: metrics, containerPort: 8443}, {name: webhooks, containerPort: 8444}]
          env:
            - {name: VIRT_OPERATOR_IMAGE, value: *image}
            - {name: VIRT_API_IMAGE, value: *image}
            - {name: VIRT_CONTROLLER_IMAGE, value: *image}
            - {name: VIRT_HANDLER_IMAGE, value: *image}
            - {name: VIRT_LAUNCHER_IMAGE, value: *image}
          volumeMounts: [{name: certificates, mountPath: /etc/virt-operator/certificates}]
      volumes:
        - name: certificates
          secret: {secretName: kubevirt-operator-certs, optional: true}
---
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata: {name: kubevirt, namespace: kubevirt}
spec:
  imagePullPolicy: IfNotPresent
  infra:
    replicas: 1
    nodePlacement:
      nodeSelector: {kubernetes.io/hostname: n1}
  workloadUpdateStrategy:
    workloadUpdateMethods: [LiveMigrate]
  configuration:
    commonInstancetypesDeployment: {enabled: false}
    cpuModel: Nehalem
    developerConfiguration:
      useEmulation: true
      featureGates: [Snapshot]
    virtualMachineOptions:
      disableSerialConsoleLog: {}
    network:
      binding:
        managedtap: {domainAttachmentType: managedTap, migration: {}}
  customizeComponents:
    patches:
      # All programs share one image, whose user is not root. The machine's /dev/kvm may not work.
      - resourceType: DaemonSet
        resourceName: virt-handler
        type: strategic
        patch: |
          {"spec": {"template": {"spec": {
            "securityContext": {"runAsUser": 0},
            "initContainers": [{"name": "virt-launcher", "env": [{"name": "HYPERVISOR_DEVICE", "value": "none"}]}]
          }}}}
