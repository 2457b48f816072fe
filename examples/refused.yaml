# A Subnet that the admission webhook refuses: it overlaps the default subnet, 10.16.0.0/16.
#
#   kubectl apply --dry-run=server -f examples/refused.yaml
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: example-refused
spec:
  cidrBlock: 10.16.5.0/24
