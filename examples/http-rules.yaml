# Pods with the label role=client may send only two kinds of request to the app `orders`.
#
#   kubectl apply -f examples/http-rules.yaml    # after the CRDs of the Gateway API
#   kubectl -n example-http exec deploy/client -- wget -qO- orders/public/    # allowed
#   kubectl -n example-http exec deploy/client -- wget -qO- orders/admin/     # 404
apiVersion: v1
kind: Namespace
metadata:
  name: example-http
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: orders, namespace: example-http}
spec:
  parentRefs: [{name: orders}]
  rules:
  - matches:
    - {method: GET, path: {type: PathPrefix, value: /public}}
    - {method: POST, path: {type: Exact, value: /cgi-bin/order}}
    backendRefs: [{name: orders-backend, port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: only-the-proxy, namespace: example-http}
spec:
  podSelector:
    matchLabels: {app: orders}
  ingress:
  - from: [{podSelector: {matchLabels: {app: proxy}}}]
    ports: [{port: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: only-clients, namespace: example-http}
spec:
  podSelector:
    matchLabels: {app: proxy}
  ingress:
  - from: [{podSelector: {matchLabels: {role: client}}}]
    ports: [{port: 8000}]
---
# The name that clients use leads to the proxy.
apiVersion: v1
kind: Service
metadata: {name: orders, namespace: example-http}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: proxy}
  ports: [{port: 80, targetPort: 8000}]
---
apiVersion: v1
kind: Service
metadata: {name: orders-backend, namespace: example-http}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: orders}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: example-http
  labels: {proxy: example-http}
spec:
  controllerName: traefik.io/gateway-controller
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: orders, namespace: example-http}
spec:
  gatewayClassName: example-http
  listeners: [{name: web, protocol: HTTP, port: 8000}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy, namespace: example-http}
spec:
  selector:
    matchLabels: {app: proxy}
  template:
    metadata:
      labels: {app: proxy}
    spec:
      serviceAccountName: proxy
      containers:
      - name: traefik
        image: traefik:v3.7.1
        args:
        - --global.checkNewVersion=false
        - --entryPoints.web.address=:8000
        # The app could decode these into a path that the route does not allow.
        - --entryPoints.web.http.encodedCharacters.allowEncodedSlash=false
        - --entryPoints.web.http.encodedCharacters.allowEncodedBackSlash=false
        - --entryPoints.web.http.encodedCharacters.allowEncodedPercent=false
        - --entryPoints.web.http.encodedCharacters.allowEncodedNullCharacter=false
        - --providers.kubernetesGateway.namespaces=example-http
        - --providers.kubernetesGateway.labelSelector=proxy=example-http
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: proxy, namespace: example-http}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: proxy, namespace: example-http}
rules:
- {apiGroups: [""], resources: [services, secrets, configmaps], verbs: [get, list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
- {apiGroups: [gateway.networking.k8s.io], resources: ["*"], verbs: [get, list, watch]}
- {apiGroups: [gateway.networking.k8s.io], resources: [gateways/status, httproutes/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: proxy, namespace: example-http}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: proxy}
subjects: [{kind: ServiceAccount, name: proxy, namespace: example-http}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: example-http}
rules:
- {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
- {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses], verbs: [get, list, watch]}
- {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses/status], resourceNames: [example-http], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: example-http}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: example-http}
subjects: [{kind: ServiceAccount, name: proxy, namespace: example-http}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: orders, namespace: example-http}
spec:
  selector:
    matchLabels: {app: orders}
  template:
    metadata:
      labels: {app: orders}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.37
        command:
        - sh
        - -c
        - |
          mkdir -p /www && cd /www && mkdir public admin cgi-bin
          echo public >public/index.html && echo secret >admin/index.html
          printf '#!/bin/sh\necho; echo ordered' >cgi-bin/order && chmod +x cgi-bin/order
          exec httpd -f -p 8080
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: client, namespace: example-http}
spec:
  selector:
    matchLabels: {app: client}
  template:
    metadata:
      labels: {app: client, role: client}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: shell, image: "busybox:1.37", command: [sleep, "1000000"]}
