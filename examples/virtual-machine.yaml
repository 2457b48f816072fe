# A VM that gets fixed addresses of both families by DHCP, and can be live-migrated.
# Needs KubeVirt with the binding `managedtap`; see docs/tasks/virtual-machines.md.
apiVersion: v1
kind: Namespace
metadata:
  name: example-vms
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-vms
spec:
  namespaces: [example-vms]
  cidrBlock: 10.214.0.0/24,fd00:10:214::/64
  natOutgoing: true
  enableDHCP: true
  enableIPv6RA: true
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: erp
  namespace: example-vms
spec:
  runStrategy: Always
  template:
    metadata:
      annotations:
        ovn.kubernetes.io/ip_address: 10.214.0.100,fd00:10:214::100
    spec:
      domain:
        memory: {guest: 1Gi}
        devices:
          interfaces:
          - name: default
            binding: {name: managedtap}
            macAddress: "02:00:00:14:01:00"
      networks:
      - name: default
        pod: {}
      volumes:
      - name: root
        containerDisk: {image: quay.io/containerdisks/debian:12}
