# Three servers on Kubernetes 1.31 or later, one in each pod. First the image (examples/Dockerfile), then two secrets:
#
#     kubectl create secret generic rayft-ray --from-literal=token=$(openssl rand -hex 32)
#     kubectl create secret generic rayft-administrator --from-literal=administrator='ada:a password'
#     kubectl apply -f examples/kubernetes.yaml
#
# After you apply a change, examples/kubernetes-update.sh replaces the pods.
# docs/guides/containers.md has the rest.

apiVersion: v1
kind: ConfigMap
metadata:
  name: rayft
data:
  # Names, because a pod gets another address each time it starts.
  coordination.json: |
    [[1, "rayft-1.rayft", 7001], [2, "rayft-2.rayft", 7001], [3, "rayft-3.rayft", 7001]]
  raft.json: |
    {"election_timeout_min": 750, "election_timeout_max": 1000, "heartbeat_interval": 100,
     "replication_timeout": 20000, "log_size_snapshot_threshold": 50000}
---
# The names of the pods. The servers need them before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: rayft
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: rayft}
  ports: [{name: bolt, port: 7687}]
---
# For clients: bolt://rayft-bolt:7687. Any server passes writes on to the leader.
apiVersion: v1
kind: Service
metadata:
  name: rayft-bolt
spec:
  selector: {app: rayft}
  ports: [{name: bolt, port: 7687}]
---
# Ray's ports and the servers' channels are for the servers alone. Everybody may reach Bolt.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rayft
spec:
  podSelector:
    matchLabels: {app: rayft}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: rayft}}}]
    - ports: [{port: 7687}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rayft
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: rayft}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rayft
spec:
  serviceName: rayft
  replicas: 3
  ordinals: {start: 1}  # server ids begin with 1
  podManagementPolicy: Parallel  # no server is ready before two of them run
  # Kubernetes' rolling update ignores the disruption budget: it would delete pod 3 while pod 1 is not ready.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {app: rayft}
  template:
    metadata:
      labels: {app: rayft}
    spec:
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsUser: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: rayft}
      # One pod in each zone, if there are three zones with room. A pod stays in the zone of its volume, so check
      # "rayft status" after the first start. DoNotSchedule would insist, but needs a zone label on the nodes.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: rayft}
      containers:
        - name: rayft
          # The image that you built and loaded into the nodes. If you pushed it to a registry instead, write its
          # full name here, and remove the policy: without it, this name would be looked up at Docker Hub.
          image: rayft:0.11.0
          imagePullPolicy: Never
          args:
            - --server_id=$(SERVER_ID)
            - --coordination_config_file=/config/coordination.json
            - --raft_config_file=/config/raft.json
            - --zone=$(ZONE)
            - --bolt_address=0.0.0.0
            - --bolt_advertised_address=$(POD).rayft.$(NAMESPACE).svc.cluster.local
            - --auth_enabled
            - --auth_administrator_file=/administrator/administrator
          env:
            - name: SERVER_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # Pods get their node's zone from Kubernetes 1.35 on. Before that the variable is empty, and you can
            # list the zones in the flag instead: --zone=1=eu-central-1a,2=eu-central-1b,3=eu-central-1c
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: RAY_AUTH_TOKEN
              valueFrom: {secretKeyRef: {name: rayft-ray, key: token}}
          ports: [{name: bolt, containerPort: 7687}]
          # A pod counts for the disruption budget only while its own server is up to date.
          readinessProbe:
            httpGet: {path: /health/caught-up, port: bolt}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 2
          # A server may take long to read its graph: up to an hour.
          startupProbe:
            httpGet: {path: /health/server, port: bolt}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 720
          # The command replaces a dead server by itself. This ends one that is frozen for two minutes.
          livenessProbe:
            httpGet: {path: /health/server, port: bolt}
            periodSeconds: 10
            timeoutSeconds: 4
            failureThreshold: 12
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}  # the server derives its own limit from this one
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: administrator, mountPath: /administrator}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: config
          configMap: {name: rayft}
        - name: administrator
          secret: {secretName: rayft-administrator}
        - name: tmp
          emptyDir: {}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 256Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
