{{- if include "weir.nodeCertificates" . }}
# ovn-central fills it. No pod mounts it, so no kubelet may read it.
apiVersion: v1
kind: Secret
metadata:
  name: kube-ovn-node-ca
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weir-chassis-signer
  namespace: {{ quote .Release.Namespace }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [kube-ovn-node-ca], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weir-chassis-signer
  namespace: {{ quote .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-chassis-signer}
subjects:
  - {kind: ServiceAccount, name: ovn-central, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-chassis-signer
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [list, watch]}
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [patch]
  - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [kubeovn.io/chassis], verbs: [approve, sign]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-chassis-signer
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-chassis-signer}
subjects:
  - {kind: ServiceAccount, name: ovn-central, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-chassis
rules:
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-chassis
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-chassis}
subjects:
  - {kind: ServiceAccount, name: kube-ovn-cni, namespace: {{ quote .Release.Namespace }}}
{{- if include "weir.servesAdmissionPolicies" . }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weir-nodes
  annotations:
    kubernetes.io/description: Keeps a node from changing other nodes, and from attracting the pods that hold the database keys
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector: {}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes, nodes/status, pods], scope: "*"}
  matchConditions:
    - name: daemon-or-kubelet
      expression: >-
        request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:kube-ovn-cni' ||
        request.userInfo.username.startsWith('system:node:')
  variables:
    - {name: kubelet, expression: "request.userInfo.username.startsWith('system:node:')"}
    - {name: pod, expression: "request.resource.resource == 'pods'"}
    - {name: claim, expression: "'authentication.kubernetes.io/' + (variables.pod ? 'pod-name' : 'node-name')"}
  validations:
    - expression: variables.kubelet || request.name in request.userInfo.?extra[?variables.claim].orValue([])
      reason: Forbidden
      message: kube-ovn-cni may change only its own node and pod
    - expression: >-
        variables.kubelet ||
        object.spec == oldObject.spec && object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
        (!variables.pod || object.metadata.?labels == oldObject.metadata.?labels)
      reason: Forbidden
      message: kube-ovn-cni may not change a spec, an owner or its pod's labels
    - expression: object.metadata.?labels[?'{{ include "weir.memberKey" $ }}'] == oldObject.metadata.?labels[?'{{ include "weir.memberKey" $ }}']
      reason: Forbidden
      message: a node may not change its label {{ include "weir.memberKey" $ }}; use kubectl
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weir-nodes
spec:
  policyName: weir-nodes
  validationActions: [Deny]
{{- end }}
{{- end }}
