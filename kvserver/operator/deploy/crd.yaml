apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: raftclusters.raftlab.io}
spec:
  group: raftlab.io
  scope: Namespaced
  names: {kind: RaftCluster, listKind: RaftClusterList, plural: raftclusters, singular: raftcluster, shortNames: [raftc]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}
      additionalPrinterColumns:
        - {name: Phase, type: string, jsonPath: .status.phase}
        - {name: Replicas, type: integer, jsonPath: .status.replicas}
        - {name: Leader, type: string, jsonPath: .status.leader}
        - {name: Mode, type: string, jsonPath: .status.mode}
        - {name: Step, type: string, jsonPath: .status.step}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Problem, type: string, jsonPath: .status.problem}
        - {name: Message, type: string, priority: 1, jsonPath: .status.message}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            metadata:
              type: object
              properties:
                # The name is used as a hostname prefix.
                name: {type: string, maxLength: 40, pattern: "^[a-z]([-a-z0-9]*[a-z0-9])?$"}
            spec:
              type: object
              required: [image]
              properties:
                replicas: {type: integer, minimum: 1, maximum: 9, default: 3, description: Number of servers. Use an odd number.}
                image: {type: string, minLength: 1, description: Container image that provides kvserver and kv.}
                imagePullPolicy: {type: string, enum: [Always, IfNotPresent, Never]}
                mode:
                  type: string
                  enum: [safe, unsafe-early-vote, unsafe-no-joint]
                  default: safe
                  description: Only safe is accepted. The other modes need a RaftLesson.
                storage:
                  type: object
                  description: Volume settings for each server. Changes affect only new volumes, and those that have no storage yet.
                  properties:
                    size: {type: string, default: 10Gi}
                    class: {type: string, description: "Storage class. Defaults to the Kubernetes cluster's default class."}
                resources:
                  type: object
                  description: "Resource requests and limits for each server, as in a pod."
                  x-kubernetes-preserve-unknown-fields: true
                  properties:
                    requests: {type: object, x-kubernetes-preserve-unknown-fields: true}
                    limits: {type: object, x-kubernetes-preserve-unknown-fields: true}
                backup: {type: boolean, default: true, description: Take a backup before changing the image.}
                etcd: {type: boolean, default: false, description: "Serve the etcd API on port 2379 of the NAME-etcd service."}
                joinTokens: {type: boolean, default: false, description: "Add servers with join tokens. Every server then holds the key of the certificate authority."}
                recoverFrom:
                  type: string
                  pattern: "^s[0-9]{1,3}$"
                  description: Create a new cluster from this server's volume. Only accepted if a majority of the volumes are permanently lost.
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                replicas: {type: integer}
