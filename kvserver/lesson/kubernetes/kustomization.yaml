# Lessons on Kubernetes, in a separate namespace. Reuses the operator's manifests with the RaftLesson custom resource:
#   kubectl create namespace lessons
#   kubectl apply --kustomize kvserver/lesson/kubernetes
#   kubectl apply --namespace lessons --filename kvserver/lesson/kubernetes/lesson.yaml
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: lessons
resources:
  - ../../operator/deploy
patches:
  - target: {kind: CustomResourceDefinition}
    options: {allowNameChange: true}
    patch: |
      - {op: replace, path: /metadata/name, value: raftlessons.raftlab.io}
      - op: replace
        path: /spec/names
        value: {kind: RaftLesson, listKind: RaftLessonList, plural: raftlessons, singular: raftlesson}
      - op: replace
        path: /spec/versions/0/schema/openAPIV3Schema/properties/spec/required
        value: [image, mode]
      - op: replace
        path: /spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/mode
        value:
          type: string
          enum: [unsafe-early-vote, unsafe-no-joint]
          description: The safety step to skip during membership changes. Skipping it causes data loss.
          # The data in the volumes is tied to the mode.
          x-kubernetes-validations: [{rule: self == oldSelf, message: the mode of a lesson cannot be changed}]
  - target: {kind: Role}
    patch: |
      - {op: replace, path: /rules/0/resources, value: [raftlessons]}
      - {op: replace, path: /rules/1/resources, value: [raftlessons/status]}
  - target: {kind: Deployment}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/args, value: [--lessons]}
