# The Service for clients. It routes only to ready pods.
apiVersion: v1
kind: Service
metadata:
  name: repram
  labels: { app.kubernetes.io/name: repram }
spec:
  selector: { app.kubernetes.io/name: repram }
  ports: [{ name: http, port: 8080 }]
---
# The nodes use this Service's DNS records as seeds. It includes pods that aren't ready, so that pods starting at the
# same time can find each other.
apiVersion: v1
kind: Service
metadata:
  name: repram-nodes
  labels: { app.kubernetes.io/name: repram }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: repram }
  ports: [{ name: gossip, port: 8080 }]
