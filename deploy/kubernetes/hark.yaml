# Three nodes with TLS and logins, for Kubernetes 1.30 and newer. Create the secrets hark-keys, hark-tls and hark-admin
# first, and set your image: docs/deploy.md has the commands.

# The service for clients.
apiVersion: v1
kind: Service
metadata:
  name: hark
  labels: &labels
    app.kubernetes.io/name: hark
spec:
  selector: *labels
  ports:
    - { name: http, port: 7070, targetPort: http }
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: mqtt, port: 1883, targetPort: mqtt }
---
# A headless service that gives each node a DNS name, even before it is ready: nodes must find each other first.
apiVersion: v1
kind: Service
metadata:
  name: hark-nodes
  labels: &labels
    app.kubernetes.io/name: hark
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - { name: http, port: 7070, targetPort: http }
    - { name: peer, port: 7946, targetPort: peer }
    - { name: gossip, port: 7946, targetPort: gossip, protocol: UDP }
---
# Three replicas tolerate one failure, regardless of the cluster's size.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: hark
  labels: &labels
    app.kubernetes.io/name: hark
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: hark
  labels: &labels
    app.kubernetes.io/name: hark
spec:
  serviceName: hark-nodes
  replicas: 3
  # No node is ready until the first three have formed the cluster. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  # A restarted node regains leadership of its partitions after ten seconds.
  minReadySeconds: 15
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      # On SIGTERM a node transfers its partition leaderships, and completes pending requests.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # Service links would inject HARK_* variables, which the node could mistake for settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7070
        runAsGroup: 7070
        fsGroup: 7070
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: hark
          image: hark:local
          args: [serve]
          env:
            - name: HARK_NODE_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: HARK_ADVERTISE
              value: $(HARK_NODE_NAME).hark-nodes.$(NAMESPACE).svc
            # These nodes bootstrap the cluster. Later nodes join through them.
            - name: HARK_PEERS
              value: hark-0.hark-nodes.$(NAMESPACE).svc,hark-1.hark-nodes.$(NAMESPACE).svc,hark-2.hark-nodes.$(NAMESPACE).svc
            - { name: HARK_PEER_ADDRESS, value: "0.0.0.0:7946" }
            # The second port is for `kubectl port-forward`: its clients send all requests through one node.
            - { name: HARK_KAFKA, value: "0.0.0.0:9092,127.0.0.1:9094=localhost:9094" }
            - { name: HARK_MQTT, value: "0.0.0.0:1883" }
            - { name: HARK_DATA, value: /var/lib/hark/data }
            - { name: HARK_CLUSTER_DIR, value: /etc/hark/keys }
            - { name: HARK_TLS_CERT, value: /etc/hark/tls/tls.crt }
            - { name: HARK_TLS_KEY, value: /etc/hark/tls/tls.key }
            - { name: HARK_FIRST_USER_FILE, value: /etc/hark/admin/login }
            # For commands that `kubectl exec` runs.
            - { name: HARK_TOKEN_FILE, value: /var/lib/hark/data/admin.token }
          ports:
            - { name: http, containerPort: 7070 }
            - { name: kafka, containerPort: 9092 }
            - { name: mqtt, containerPort: 1883 }
            - { name: peer, containerPort: 7946 }
            - { name: gossip, containerPort: 7946, protocol: UDP }
          # A rolling update continues only when this node's replicas have caught up, which may take up to an hour.
          startupProbe:
            httpGet: { path: "/readyz?in_sync=true", port: http }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # Gives the service time to stop routing new clients to this pod.
            preStop: { sleep: { seconds: 3 } }
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/hark }
            - { name: keys, mountPath: /etc/hark/keys, readOnly: true }
            - { name: tls, mountPath: /etc/hark/tls, readOnly: true }
            - { name: admin, mountPath: /etc/hark/admin, readOnly: true }
      # 288 is 0440: a node refuses secrets that others can read.
      volumes:
        - { name: keys, secret: { secretName: hark-keys, defaultMode: 288 } }
        - { name: tls, secret: { secretName: hark-tls, defaultMode: 288 } }
        - { name: admin, secret: { secretName: hark-admin, defaultMode: 288 } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
