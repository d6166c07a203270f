{{- $name := include "rayft.name" . }}
{{- $tls := .Values.tls }}
{{- $members := list }}
{{- range $id := untilStep 1 (add1 .Values.servers | int) 1 }}
{{- $members = append $members (printf "[%d, \"%s-%d.%s\", 7001]" $id $name $id $name) }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and .spec.replicas (ne (int .spec.replicas) (int $.Values.servers)) }}
{{- fail (printf "Nothing was changed: the cluster has %d servers, and the chart cannot change their number. Set servers to that, or restore a backup into a new installation." (int .spec.replicas)) }}
{{- end }}
{{- end -}}
# Fewer pods would be no majority of the cluster's members. Argo CD cannot look at the running ones as Helm does.
# It applies this first, and stops when Kubernetes refuses to change it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-servers
  annotations: {argocd.argoproj.io/sync-wave: "-1"}
immutable: true
data: {servers: "{{ .Values.servers }}"}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
data:
  # Names, because a pod gets another address each time it starts.
  coordination.json: |
    [{{ join ", " $members }}]
  raft.json: |
    {"election_timeout_min": 750, "election_timeout_max": 1000, "heartbeat_interval": 100,
     "replication_timeout": 20000, "log_size_snapshot_threshold": 50000}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.servers }}
  ordinals: {start: 1}  # server ids begin with 1
  podManagementPolicy: Parallel  # a new cluster begins when all its servers run
  # With a partition, a pod that you delete during an update comes back updated.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      {{- include "rayft.podMetadata" (dict "values" .Values "app" $name "container" "rayft") | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: 3600  # for preStop: another server has an hour to start
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- include "rayft.pod" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $name }}}
      # One pod in each zone, if there are enough zones with room. A pod stays in the zone of its volume, so check
      # "rayft status" after the first start. DoNotSchedule would insist, but needs a zone label on the nodes.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $name }}}
      initContainers:
        {{- include "rayft.maintenance" "$(POD)" | nindent 8 }}
          {{- include "rayft.image" . | nindent 10 }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if $tls.hostsSecret }}
            # With these, "rayft recover" can ask whether the other servers work.
            {{- include "rayft.hostsTls" $tls | nindent 12 }}
            {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: maintenance, mountPath: /maintenance}
            {{- if $tls.hostsSecret }}
            - {name: tls-hosts, mountPath: /tls/hosts}
            {{- end }}
      containers:
        - name: rayft
          {{- include "rayft.image" . | nindent 10 }}
          args:
            - --server_id=$(SERVER_ID)
            - --coordination_config_file=/config/coordination.json
            - --raft_config_file=/config/raft.json
            - --replace_if_empty
            - --cluster_name={{ .Values.clusterName | default (printf "%s.$(NAMESPACE)" $name) }}
            - --log_format=json
            - --cores=$(CORES)
            - --zone=$(ZONE)
            - --bolt_advertised_address=$(POD).{{ $name }}.$(NAMESPACE).svc.{{ .Values.clusterDomain }}
            - --auth_enabled
            {{- if $tls.clientsSecret }}
            - --bolt_cert_file=/tls/clients/tls.crt
            - --bolt_key_file=/tls/clients/tls.key
            - --bolt_tls_level={{ ternary "optional" "required" $tls.optional }}
            {{- end }}
            {{- range .Values.flags }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: SERVER_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # Pods get their node's zone from Kubernetes 1.35 on. Before that the variable is empty, and you can
            # list the zones in a further flag: --zone=1=eu-central-1a,2=eu-central-1b,3=eu-central-1c
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # Without a limit on CPU, the server would count the node's cores.
            - name: CORES
              valueFrom: {resourceFieldRef: {resource: {{ ternary "limits" "requests" (hasKey .Values.resources.limits "cpu") }}.cpu}}
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: RAY_AUTH_TOKEN
              valueFrom: {secretKeyRef: {name: {{ .Values.passwords.tokenSecret | default (print $name "-ray") | quote }}, key: token}}
            # Only a cluster without an administrator needs it.
            - name: NEO4J_AUTH
              valueFrom: {secretKeyRef: {name: {{ .Values.passwords.administratorSecret | default (print $name "-administrator") | quote }}, key: administrator, optional: true}}
            {{- if $tls.clientsSecret }}
            - {name: RAYFT_ADDRESS, value: "neo4j+ssc://127.0.0.1:7687"}  # for commands in the pod
            {{- end }}
            {{- if $tls.hostsSecret }}
            {{- include "rayft.hostsTls" $tls | nindent 12 }}
            {{- end }}
          ports: [{name: bolt, containerPort: 7687}]
          {{- $scheme := ternary "HTTP" "HTTPS" (empty $tls.clientsSecret) }}
          # A rolling update ignores the disruption budget: it deletes pod 3 while pod 1 is not ready.
          lifecycle:
            preStop:
              exec:
                command:
                  - python3
                  - -c
                  - |
                    {{- .Files.Get "files/pre_stop.py" | trim | replace "\n\n" "\n" | nindent 20 }}
                  - {{ $scheme }}
                  - {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
          # Updates and the disruption budget count a pod only while it has caught up in all its groups.
          readinessProbe:
            httpGet: {path: /health/caught-up, port: bolt, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 2
          # A server may take long to read its graph: up to an hour.
          startupProbe:
            httpGet: {path: /health/server, port: bolt, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 720
            terminationGracePeriodSeconds: 60
          # The command replaces a dead server by itself. This ends one that is frozen for two minutes.
          livenessProbe:
            httpGet: {path: /health/server, port: bolt, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 4
            failureThreshold: 12
            terminationGracePeriodSeconds: 60
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
            {{- if $tls.clientsSecret }}
            - {name: tls-clients, mountPath: /tls/clients}
            {{- end }}
            {{- if $tls.hostsSecret }}
            - {name: tls-hosts, mountPath: /tls/hosts}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: tmp
          emptyDir: {}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 256Mi}
        {{- include "rayft.maintenanceVolume" . | nindent 8 }}
        {{- with $tls.clientsSecret }}
        - name: tls-clients
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with $tls.hostsSecret }}
        - name: tls-hosts
          secret: {secretName: {{ quote . }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
