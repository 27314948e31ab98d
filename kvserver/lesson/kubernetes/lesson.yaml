# A three-server cluster that loses data on purpose.
apiVersion: raftlab.io/v1
kind: RaftLesson
metadata: {name: lesson}
spec:
  mode: unsafe-no-joint
  image: kvserver-lesson
  storage: {size: 1Gi}
  backup: false
