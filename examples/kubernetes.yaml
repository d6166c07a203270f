# Generated from examples/chart by `make manifests`. Three servers on Kubernetes 1.31 or later.
# docs/guides/containers.md says which Secrets it needs.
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
# Fewer pods would be no majority of the cluster's members. Argo CD cannot look at the running ones as Helm does.
# It applies this first, and stops when Kubernetes refuses to change it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rayft-servers
  annotations: {argocd.argoproj.io/sync-wave: "-1"}
immutable: true
data: {servers: "3"}
---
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
# For clients. Any server passes writes on to the leader.
apiVersion: v1
kind: Service
metadata:
  name: rayft-bolt
spec:
  type: ClusterIP
  selector: {app: rayft}
  ports: [{name: bolt, port: 7687}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rayft
spec:
  serviceName: rayft
  replicas: 3
  ordinals: {start: 1}  # server ids begin with 1
  podManagementPolicy: Parallel  # a new cluster begins when all its servers run
  # With a partition, a pod that you delete during an update comes back updated.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels: {app: rayft}
  template:
    metadata:
      labels:
        app: rayft
      annotations:
        kubectl.kubernetes.io/default-container: rayft
    spec:
      terminationGracePeriodSeconds: 3600  # for preStop: another server has an hour to start
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: rayft}
      # One pod in each zone, if there are enough zones with room. A pod stays in the zone of its volume, so check
      # "rayft status" after the first start. DoNotSchedule would insist, but needs a zone label on the nodes.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: rayft}
      initContainers:
        # It holds the pod back while the ConfigMap for maintenance has its key, so that you can run commands here.
        - name: maintenance
          command: [sh, -c, 'trap "exit 1" TERM; while [ -e /maintenance/$(POD) ]; do sleep 1; done']
          image: "rayft:0.14.0"
          imagePullPolicy: Never
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          resources: {"limits":{"memory":"2Gi"},"requests":{"cpu":"1","memory":"2Gi"}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: maintenance, mountPath: /maintenance}
      containers:
        - name: rayft
          image: "rayft:0.14.0"
          imagePullPolicy: Never
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args:
            - --server_id=$(SERVER_ID)
            - --coordination_config_file=/config/coordination.json
            - --raft_config_file=/config/raft.json
            - --replace_if_empty
            - --cluster_name=rayft.$(NAMESPACE)
            - --log_format=json
            - --cores=$(CORES)
            - --zone=$(ZONE)
            - --bolt_advertised_address=$(POD).rayft.$(NAMESPACE).svc.cluster.local
            - --auth_enabled
          env:
            - name: SERVER_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # Pods get their node's zone from Kubernetes 1.35 on. Before that the variable is empty, and you can
            # list the zones in a further flag: --zone=1=eu-central-1a,2=eu-central-1b,3=eu-central-1c
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # Without a limit on CPU, the server would count the node's cores.
            - name: CORES
              valueFrom: {resourceFieldRef: {resource: requests.cpu}}
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: RAY_AUTH_TOKEN
              valueFrom: {secretKeyRef: {name: "rayft-ray", key: token}}
            # Only a cluster without an administrator needs it.
            - name: NEO4J_AUTH
              valueFrom: {secretKeyRef: {name: "rayft-administrator", key: administrator, optional: true}}
          ports: [{name: bolt, containerPort: 7687}]
          # A rolling update ignores the disruption budget: it deletes pod 3 while pod 1 is not ready.
          lifecycle:
            preStop:
              exec:
                command:
                  - python3
                  - -c
                  - |
                    """Keeps a deleted pod running while the majority needs its server, unless its Service is gone."""
                    import http.client
                    import socket
                    import ssl
                    import sys
                    import time
                    scheme, service = sys.argv[1:]
                    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                    context.check_hostname = False
                    context.verify_mode = ssl.CERT_NONE  # the server is in this container
                    while True:
                        if scheme == "HTTPS":
                            connection = http.client.HTTPSConnection("127.0.0.1", 7687, timeout=30, context=context)
                        else:
                            connection = http.client.HTTPConnection("127.0.0.1", 7687, timeout=30)
                        connection.request("GET", "/health/stoppable")
                        if connection.getresponse().status != http.client.SERVICE_UNAVAILABLE:
                            break
                        try:
                            socket.getaddrinfo(service, None)
                        except socket.gaierror as error:
                            if error.errno != socket.EAI_AGAIN:
                                break
                        time.sleep(2)
                  - HTTP
                  - rayft.default.svc.cluster.local
          # Updates and the disruption budget count a pod only while it has caught up in all its groups.
          readinessProbe:
            httpGet: {path: /health/caught-up, port: bolt, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 2
          # A server may take long to read its graph: up to an hour.
          startupProbe:
            httpGet: {path: /health/server, port: bolt, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 720
            terminationGracePeriodSeconds: 60
          # The command replaces a dead server by itself. This ends one that is frozen for two minutes.
          livenessProbe:
            httpGet: {path: /health/server, port: bolt, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 4
            failureThreshold: 12
            terminationGracePeriodSeconds: 60
          resources: {"limits":{"memory":"2Gi"},"requests":{"cpu":"1","memory":"2Gi"}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: config
          configMap: {name: rayft}
        - name: tmp
          emptyDir: {}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 256Mi}
        - name: maintenance
          configMap: {name: rayft-maintenance, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
