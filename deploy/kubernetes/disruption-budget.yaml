# Evict one pod at a time, so that each can hand over the values that only it stores.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: repram
  labels: { app.kubernetes.io/name: repram }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: repram }
