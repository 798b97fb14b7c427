# Three nodes from the image of the Containerfile, each with its state and its SQLite file on a volume.
#
#   kubectl create secret generic keyval --from-literal=secret="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply --filename examples/statefulset.yaml
apiVersion: v1
kind: Service
metadata: { name: keyval }
spec:
  clusterIP: None
  # Nodes are ready only after they have found each other.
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
  # The first pod would never be ready without the others.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: keyval } }
  template:
    metadata: { labels: { app: keyval } }
    spec:
      # Handing over and storing the last writes may take 40 s. The rest is for a rescue file.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: { app: keyval } }
      containers:
        - name: keyval
          image: registry.example/keyval
          args:
            - --peers=keyval-0.keyval,keyval-1.keyval,keyval-2.keyval
            - --advertise=$(POD_NAME).keyval
            - --listen=0.0.0.0
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            # As a variable, so that `kubectl exec keyval-0 -- keyval status` has it too.
            - { name: KEYVAL_SECRET_FILE, value: /secret/secret }
          ports: [{ name: keyval, containerPort: 6234 }, { name: gossip, containerPort: 6234, protocol: UDP }]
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
