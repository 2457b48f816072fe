# Rules for the namespace of network-policy.yaml, which its owners cannot override. Needs the
# ClusterNetworkPolicy CRD.
#
#   kubectl apply -f examples/network-policy.yaml -f examples/admin-policy.yaml
#   kubectl -n example-policy exec deploy/other -- wget -qO- http://web   # works despite deny-ingress
apiVersion: policy.networking.k8s.io/v1alpha2
kind: ClusterNetworkPolicy
metadata:
  name: example-monitoring
spec:
  tier: Admin
  priority: 10
  subject:
    namespaces:
      matchLabels: {kubernetes.io/metadata.name: example-policy}
  ingress:
  - name: always-allow-other
    action: Accept
    from:
    - pods:
        namespaceSelector: {}
        podSelector:
          matchLabels: {app: other}
    protocols:
    - tcp:
        destinationPort: {number: 8080}
---
# Unless a NetworkPolicy says otherwise, these pods do not reach the kubelets.
apiVersion: policy.networking.k8s.io/v1alpha2
kind: ClusterNetworkPolicy
metadata:
  name: example-defaults
  annotations:
    ovn.kubernetes.io/log_acl_actions: drop
spec:
  tier: Baseline
  priority: 10
  subject:
    namespaces:
      matchLabels: {kubernetes.io/metadata.name: example-policy}
  egress:
  - name: no-kubelets
    action: Deny
    to:
    - nodes: {}
    protocols:
    - tcp:
        destinationPort: {number: 10250}
