# A replicated Service with a budget and a policy, and on each node an allowed client, a denied one, a host port and a NodePort.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: scripts, namespace: shop}
data:
  serve: |
    mkdir -p /www/cgi-bin
    printf '#!/bin/sh\necho; echo $REMOTE_ADDR %s' "$POD_IP" >/www/cgi-bin/ends
    chmod +x /www/cgi-bin/ends
    trap exit TERM
    httpd -f -h /www -p 0.0.0.0:8080 &
    wait
  # Logs the time, its address, and then either the two addresses that the server saw or the error.
  ask: |
    trap exit TERM
    while :; do
      echo $(date +%T) "$POD_IP" $(timeout "$2" wget -qO- http://web.shop.svc.cluster.local./cgi-bin/ends 2>&1 || echo failed) >>"/log/$1"
      sleep @PAUSE@
    done
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor, labelSelector: {matchLabels: {app: web}}}
      containers:
      - name: web
        image: docker.io/library/busybox:lab
        command: [sh, /scripts/serve]
        env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
        # As for any rolling update, a server must outlive its endpoint.
        lifecycle: {preStop: {sleep: {seconds: @LINGER@}}}
        volumeMounts: [{name: scripts, mountPath: /scripts}]
      volumes: [{name: scripts, configMap: {name: scripts}}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: entry, namespace: shop}
spec: {type: NodePort, selector: {app: allowed}, ports: [{port: 8080, nodePort: 30080}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: shop}
spec: {selector: {matchLabels: {app: web}}, minAvailable: 2}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{podSelector: {matchLabels: {app: allowed}}}]}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: allowed, namespace: shop}
spec:
  selector: {matchLabels: {app: allowed}}
  template:
    metadata: {labels: {app: allowed}}
    spec:
      containers:
      - name: client
        image: docker.io/library/busybox:lab
        command: [sh, -c, "sh /scripts/serve & exec sh /scripts/ask allowed 5"]
        ports: [{containerPort: 8080, hostPort: 8080}]
        env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
        volumeMounts: [{name: scripts, mountPath: /scripts}, {name: log, mountPath: /log}]
      volumes: [{name: scripts, configMap: {name: scripts}}, {name: log, hostPath: {path: /run/shop, type: DirectoryOrCreate}}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: denied, namespace: shop}
spec:
  selector: {matchLabels: {app: denied}}
  template:
    metadata: {labels: {app: denied}}
    spec:
      containers:
      - name: client
        image: docker.io/library/busybox:lab
        command: [sh, /scripts/ask, denied, "2"]
        env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
        volumeMounts: [{name: scripts, mountPath: /scripts}, {name: log, mountPath: /log}]
      volumes: [{name: scripts, configMap: {name: scripts}}, {name: log, hostPath: {path: /run/shop, type: DirectoryOrCreate}}]
