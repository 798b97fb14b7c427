# Runs three nodes using the image built from the Containerfile. Each has a volume for its state and its SQLite file.
#
#   kubectl create secret generic keyval --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply --filename examples/statefulset.yaml
#
# Clients in any namespace connect to keyval.NAMESPACE.svc. docs/operations/deployment.md covers scaling and TLS.
apiVersion: v1
kind: Service
metadata: { name: keyval }
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other, so DNS must also list pods that are not ready. This
  # also lets clients and `keyval status` learn the reason if no pod is ready.
  publishNotReadyAddresses: true
  selector: { app: keyval }
  ports: [{ name: keyval, port: 6234 }, { name: gossip, port: 6234, protocol: UDP }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: keyval }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: keyval } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: keyval }
spec:
  serviceName: keyval
  replicas: 3
  # Start all pods together, because no pod can become ready alone, at the first start or after a restart of all pods.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: keyval } }
  template:
    metadata: { labels: { app: keyval } }
    spec:
      # A stopping node may need 40 s to hand over its partitions and flush its writes to the durable store. The remaining
      # time lets it save any unflushed writes to a local rescue file.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      # Otherwise a Service with a name such as keyval-http adds variables that start with KEYVAL_ to the container.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Do not count machines that cannot run a pod, such as the control plane. They would block a fourth pod.
          nodeTaintsPolicy: Honor
          labelSelector: { matchLabels: { app: keyval } }
      containers:
        - name: keyval
          image: registry.example/keyval
          args:
            # Only these three pods can bootstrap a cluster. Leave the list as it is when you add replicas.
            - --peers=keyval-0.keyval.$(POD_NAMESPACE).svc,keyval-1.keyval.$(POD_NAMESPACE).svc,keyval-2.keyval.$(POD_NAMESPACE).svc
            # Further replicas find the cluster through the service.
            - --join=dns:keyval.$(POD_NAMESPACE).svc
            # A name without the namespace would not resolve for clients in other namespaces.
            - --advertise=$(POD_NAME).keyval.$(POD_NAMESPACE).svc
            - --listen=0.0.0.0
            # Nodes reject plain HTTP and WebSocket for host names that they do not know. Add the name of any Ingress.
            - --http-hosts=keyval,keyval.$(POD_NAMESPACE),keyval.$(POD_NAMESPACE).svc,keyval.$(POD_NAMESPACE).svc.cluster.local
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            # This is an environment variable rather than a flag so that `kubectl exec keyval-0 -- keyval status` uses it too.
            - { name: KEYVAL_SECRET_FILE, value: /secret/secret }
            # Every write is in this file before it is acknowledged. The volume needs space for three times the data.
            - { name: KEYVAL_STORE, value: "sqlite:/data/keys.sqlite" }
            - { name: KEYVAL_STORE_MERGE, value: size }
          ports: [{ name: keyval, containerPort: 6234 }, { name: gossip, containerPort: 6234, protocol: UDP }]
          # /livez does not depend on the other pods or on the store, so an outage never makes Kubernetes restart a pod.
          livenessProbe: { httpGet: { path: /livez, port: keyval }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: keyval }, periodSeconds: 2 }
          resources: { requests: { cpu: 1 }, limits: { memory: 4Gi } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secret, mountPath: /secret, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: secret, secret: { secretName: keyval, defaultMode: 0440 } }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
