# Generated from examples/chart by `make manifests`. Backups into a bucket that exists.
# docs/guides/containers.md says which Secrets it needs.
---
# One pod makes the backups, and archives the log of transactions between them.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rayft-backup
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: rayft-backup}
  template:
    metadata:
      labels:
        app: rayft-backup
      annotations:
        kubectl.kubernetes.io/default-container: backup
    spec:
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
      initContainers:
        # It holds the pod back while the ConfigMap for maintenance has its key, so that you can run commands here.
        - name: maintenance
          command: [sh, -c, 'trap "exit 1" TERM; while [ -e /maintenance/backup ]; do sleep 1; done']
          image: "rayft:0.14.0"
          imagePullPolicy: Never
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - {name: RAYFT_ADDRESS, value: "neo4j://rayft-bolt:7687"}
          envFrom: [{secretRef: {name: "rayft-backup"}}]
          resources: {"requests":{"cpu":"100m","memory":"256Mi"}}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: maintenance, mountPath: /maintenance}
      containers:
        - name: backup
          args: [backup, "s3://bucket/rayft", --every=6h, --keep=14]
          image: "rayft:0.14.0"
          imagePullPolicy: Never
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - {name: RAYFT_ADDRESS, value: "neo4j://rayft-bolt:7687"}
          envFrom: [{secretRef: {name: "rayft-backup"}}]
          resources: {"requests":{"cpu":"100m","memory":"256Mi"}}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: maintenance, mountPath: /maintenance}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: maintenance
          configMap: {name: rayft-maintenance, optional: true}
