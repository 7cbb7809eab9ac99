# Three nodes with TLS and logins, for Kubernetes 1.30 and newer. Create the secrets hark-keys, hark-tls and hark-admin
# first, and name your image: docs/deploy.md has the commands.

# For clients.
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
---
# Gives each node its name. Nodes must find each other before they are ready.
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
# Three copies can miss one, however many nodes there are.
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
  # No node is ready before the first three have met. Updates still go one by one.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  # A node that is back leads its partitions again after ten seconds.
  minReadySeconds: 15
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      # On SIGTERM a node hands its partitions to others, and answers open requests.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # They would be variables that begin with HARK_.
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
            # These found the cluster. Later nodes join it through them.
            - name: HARK_PEERS
              value: hark-0.hark-nodes.$(NAMESPACE).svc,hark-1.hark-nodes.$(NAMESPACE).svc,hark-2.hark-nodes.$(NAMESPACE).svc
            - { name: HARK_PEER_ADDRESS, value: "0.0.0.0:7946" }
            - { name: HARK_DATA, value: /var/lib/hark/data }
            - { name: HARK_CLUSTER_DIR, value: /etc/hark/keys }
            - { name: HARK_TLS_CERT, value: /etc/hark/tls/tls.crt }
            - { name: HARK_TLS_KEY, value: /etc/hark/tls/tls.key }
            - { name: HARK_FIRST_USER_FILE, value: /etc/hark/admin/login }
            # For commands that `kubectl exec` runs.
            - { name: HARK_TOKEN_FILE, value: /var/lib/hark/data/admin.token }
          ports:
            - { name: http, containerPort: 7070 }
            - { name: peer, containerPort: 7946 }
            - { name: gossip, containerPort: 7946, protocol: UDP }
          # An update goes on only when this node's copies have caught up; they have an hour for that.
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
            # Meanwhile the service stops sending new clients here.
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
