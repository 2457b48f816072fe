# Reports the connections to nodes that are not for SSH, Kubernetes, Weir or a node exporter. Remove `audit` to drop them.
#
#   kubectl apply -f examples/host-firewall.yaml
#   kubectl get events -A --field-selector reason=AuditMode
apiVersion: kubeovn.io/v1
kind: HostFirewall
metadata:
  name: example
spec:
  audit: true
  ingress:
  - from: [10.16.0.0/16]
    ports:
    - {port: 9100}
