# Three servers on Kubernetes, each in a pod with its own volume:
#   kubectl apply --filename kubernetes.yaml
#   kubectl exec kv-0 -- kv status
# Your nodes must be able to pull the `image:` below. Clients in the Kubernetes cluster use kv-http:8080 for HTTP, and kv-http:7001 for `kv`.
#
# --- Use certificates ---
# With this setup, only clients with a certificate can connect. HTTPS clients use the host name `kv-http`.
#   kv tls init certificates s1=kv-http s2=kv-http s3=kv-http s4=kv-http s5=kv-http
#   mv certificates/ca-key.pem SOMEWHERE-SAFE
#   kubectl create secret generic kv-certificates --from-file=certificates
#   sed '/UNPROTECTED/d; s/#TLS //' kubernetes.yaml | kubectl apply --filename -
#
# --- Scale to five servers and back ---
# To scale up, set `replicas: 5` below and apply the file. To scale down, first remove two servers from the cluster, which would otherwise
# still count them as members. Then set `replicas: 3` and apply the file.
#   kubectl exec kv-0 -- kv cluster leave s5
#   kubectl exec kv-0 -- kv cluster leave s4
#   kubectl delete pvc data-kv-3 data-kv-4    # after their pods have stopped
#
# --- Replace a lost disk ---
# A server that lost its data needs a new ID that has never been used. If the disk of kv-1 (s2) is lost, replace its settings below with the
# following, and apply the file. Do the same, without `replace`, if you scale up to kv-3 and kv-4 again.
#   kv-1.yaml: |
#     id: s6
#     cluster: {nodes: "s6=kv-1.kv:7001", join: "kv-0.kv:7001,kv-2.kv:7001", replace: s2}
#     #TLS security: {certificate: /certificates/s6.pem, key: /certificates/s6-key.pem}
# If you use certificates, create one for s6 with `kv tls init` and add it to the secret. Then give the pod a new disk:
#   kubectl delete pvc data-kv-1 --wait=false
#   kubectl delete pod kv-1

apiVersion: v1
kind: ConfigMap
metadata: {name: kv}
data:
  # Server settings for each pod. `cluster` lists the initial members, and is only used on first startup.
  kv-0.yaml: |
    id: s1
    cluster: {nodes: "s1=kv-0.kv:7001,s2=kv-1.kv:7001,s3=kv-2.kv:7001"}
    #TLS security: {certificate: /certificates/s1.pem, key: /certificates/s1-key.pem}
  kv-1.yaml: |
    id: s2
    cluster: {nodes: "s1=kv-0.kv:7001,s2=kv-1.kv:7001,s3=kv-2.kv:7001"}
    #TLS security: {certificate: /certificates/s2.pem, key: /certificates/s2-key.pem}
  kv-2.yaml: |
    id: s3
    cluster: {nodes: "s1=kv-0.kv:7001,s2=kv-1.kv:7001,s3=kv-2.kv:7001"}
    #TLS security: {certificate: /certificates/s3.pem, key: /certificates/s3-key.pem}
  kv-3.yaml: |
    id: s4
    cluster: {nodes: "s4=kv-3.kv:7001", join: "kv-0.kv:7001,kv-1.kv:7001,kv-2.kv:7001"}
    #TLS security: {certificate: /certificates/s4.pem, key: /certificates/s4-key.pem}
  kv-4.yaml: |
    id: s5
    cluster: {nodes: "s5=kv-4.kv:7001", join: "kv-0.kv:7001,kv-1.kv:7001,kv-2.kv:7001"}
    #TLS security: {certificate: /certificates/s5.pem, key: /certificates/s5-key.pem}
---
# Headless service that gives each server a DNS name such as kv-0.kv.
apiVersion: v1
kind: Service
metadata: {name: kv}
spec:
  clusterIP: None
  # The servers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: kv}
  ports: [{name: cluster, port: 7001}]
---
# Service for clients. It routes requests to servers that are ready.
apiVersion: v1
kind: Service
metadata: {name: kv-http}
spec:
  selector: {app: kv}
  ports: [{name: http, port: 8080}, {name: cluster, port: 7001}]
---
# Limits `kubectl drain` to one server at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: kv}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: kv}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kv}
spec:
  serviceName: kv
  replicas: 3
  # The cluster forms only when all servers are running, so they must start in parallel. Updates are still rolled out one pod at a time.
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: kv}}
  template:
    metadata: {labels: {app: kv}}
    spec:
      securityContext: {runAsUser: 65532, runAsGroup: 65532, runAsNonRoot: true, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      # Run the servers on different nodes, so that they do not fail together.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: kv}}
      containers:
        - name: kvserver
          image: kvserver
          imagePullPolicy: IfNotPresent
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: KVSERVER_CONFIG, value: /settings/$(POD).yaml}
            - {name: KVSERVER_CLUSTER_LISTEN, value: "[::]:7001"}
            - {name: KVSERVER_API_LISTEN, value: "[::]:8080"}
            - {name: KVSERVER_HEALTH_LISTEN, value: "[::]:8090"}
            - {name: KVSERVER_SECURITY_UNPROTECTED, value: "true"}
            #TLS - {name: KVSERVER_SECURITY_AUTHORITY, value: /certificates/ca.pem}
            #TLS - {name: KV_TLS, value: /certificates}
            - {name: KV_SERVERS, value: "kv-0.kv:7001,kv-1.kv:7001,kv-2.kv:7001"}
          ports:
            - {name: cluster, containerPort: 7001}
            - {name: http, containerPort: 8080}
            - {name: health, containerPort: 8090}
          livenessProbe: {httpGet: {path: /livez, port: health}, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: /readyz, port: health}, periodSeconds: 2}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /settings}
            #TLS - {name: certificates, mountPath: /certificates}
      volumes:
        - {name: settings, configMap: {name: kv}}
        #TLS - {name: certificates, secret: {secretName: kv-certificates, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
