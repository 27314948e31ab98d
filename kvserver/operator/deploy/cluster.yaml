# A three-server cluster. Only `image` is required; the other values are the defaults, except `joinTokens`.
apiVersion: raftlab.io/v1
kind: RaftCluster
metadata: {name: kv}
spec:
  replicas: 3
  image: kvserver
  storage: {size: 10Gi}
  backup: true
  etcd: false
  joinTokens: true
