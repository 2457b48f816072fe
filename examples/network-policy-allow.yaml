# Allows one client to reach the web server. Apply network-policy.yaml first.
#
#   kubectl apply -f examples/network-policy-allow.yaml
#   kubectl -n example-policy exec deploy/client -- timeout 3 wget -qO- http://web   # answers
#   kubectl -n example-policy exec deploy/other -- timeout 3 wget -qO- http://web    # times out
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: allow-client
  namespace: example-policy
spec:
  podSelector:
    matchLabels: {app: web}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels: {app: client}
    ports:
    - {protocol: TCP, port: http}
