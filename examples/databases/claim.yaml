# The volume for volume-values.yaml. Its driver must work without the pod network.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: ovn-databases
  namespace: kube-system
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi}
