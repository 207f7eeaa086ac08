apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: repram
  labels: { app.kubernetes.io/name: repram }
spec:
  replicas: 3
  serviceName: repram-nodes
  selector:
    matchLabels: { app.kubernetes.io/name: repram }
  # After a stop of all pods, none is ready until a majority is back, so they must start together. Rollouts still replace
  # one pod at a time, but scaling doesn't: scale down in steps of one.
  podManagementPolicy: Parallel
  template:
    metadata:
      labels: { app.kubernetes.io/name: repram }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Must exceed the preStop sleep plus --drain-timeout (10 s) plus the 2 s after which the node forces its own exit.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        # Makes the data volume writable and the secrets readable.
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Values are stored only in memory, so one machine failure must not take down a majority of the nodes.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Without this, draining one of three machines puts two pods on one machine, where they stay.
          # Remove it if you have fewer than three machines.
          minDomains: 3
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app.kubernetes.io/name: repram }
        # Only a preference: with DoNotSchedule, no pod could run on a machine without a zone label.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: repram }
      containers:
        - name: node
          # Build this image from deploy/docker and replace the name with the one in your registry.
          image: repram-node
          ports: [{ name: http, containerPort: 8080 }]
          env:
            # Keep these two first: $(NAME) is expanded only if NAME is defined above it.
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: REPRAM_NODE_ID, value: $(POD_NAME) }
            # Use the pod's IP, not its DNS name. DNS records appear late for a new pod and linger for the old one.
            - { name: REPRAM_ADDRESS, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            # Kubernetes 1.35 and later copy this label from the machine. Without it, the value is empty: no zone.
            - name: REPRAM_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - { name: REPRAM_SEED_DOMAIN, value: repram-nodes.$(NAMESPACE).svc.cluster.local }
            - { name: REPRAM_INBOUND, value: "true" }
            - { name: REPRAM_NETWORK, value: private }
            - { name: REPRAM_CLUSTER, value: $(NAMESPACE) }
            - { name: REPRAM_DATA_DIR, value: /var/lib/repram }
            - { name: REPRAM_CLUSTER_SECRET_FILE, value: /run/secrets/repram/cluster-secret }
            - { name: REPRAM_ADMIN_TOKEN_FILE, value: /run/secrets/repram/admin-token }
          # A node rejects writes once its values fill half of the memory limit.
          # There is no CPU limit, because a throttled node looks dead to its peers.
          resources:
            requests: { cpu: 250m, memory: 1536Mi }
            limits: { memory: 1536Mi }
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # A restart loses the node's values, so restart only after 30 s without a response.
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            # A node rejects clients after SIGTERM, so first give the Service time to stop routing to this pod.
            preStop: { exec: { command: [sleep, "5"] } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: secrets, mountPath: /run/secrets/repram, readOnly: true }
            - { name: data, mountPath: /var/lib/repram }
      volumes:
        - name: secrets
          secret: { secretName: repram, defaultMode: 0440 }
  # The data directory holds no values. It lets a restarted node remember its cluster, so that no lock is granted twice.
  # An emptyDir won't do, because it disappears with its pod.
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: { app.kubernetes.io/name: repram }
      spec:
        accessModes: [ReadWriteOnce]
        # The files are tiny, but many providers have no smaller volumes.
        resources: { requests: { storage: 1Gi } }
