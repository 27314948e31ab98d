apiVersion: v1
kind: ServiceAccount
metadata: {name: kv-operator}
---
# Permissions in the operator's own namespace only.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: kv-operator}
rules:
  - {apiGroups: [raftlab.io], resources: [raftclusters], verbs: [get, list]}
  - {apiGroups: [raftlab.io], resources: [raftclusters/status], verbs: [patch]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, create, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, create, patch, delete]}
  # The record of all past and present servers, and the certificates.
  - {apiGroups: [""], resources: [configmaps, secrets], verbs: [get, create, update]}
  - {apiGroups: [""], resources: [services], verbs: [get, list, create]}
  # Only its events say why a volume gets no storage.
  - {apiGroups: [""], resources: [events], verbs: [list, create]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, list, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: kv-operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: kv-operator}
subjects:
  - {kind: ServiceAccount, name: kv-operator}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kv-operator}
spec:
  # One is enough. Several operators would not conflict.
  replicas: 1
  selector: {matchLabels: {app: kv-operator}}
  template:
    metadata: {labels: {app: kv-operator}}
    spec:
      serviceAccountName: kv-operator
      # The operator can be stopped at any time.
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 65532, runAsGroup: 65532, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: operator
          image: kv-operator
          imagePullPolicy: IfNotPresent
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {cpu: 500m, memory: 128Mi}}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: files, mountPath: /tmp}]
      volumes:
        # Temporary files for the operator's own certificate.
        - {name: files, emptyDir: {medium: Memory}}
