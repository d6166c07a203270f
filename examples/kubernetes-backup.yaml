# A backup of the cluster of kubernetes.yaml every night, into a bucket that exists. First a secret with a user of
# the database who may make backups, and with keys for the bucket:
#
#     kubectl create secret generic rayft-backup \
#         --from-literal=NEO4J_USERNAME=ada --from-literal=NEO4J_PASSWORD='a password' \
#         --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#     kubectl apply -f examples/kubernetes-backup.yaml

apiVersion: batch/v1
kind: CronJob
metadata:
  name: rayft-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
          securityContext:
            runAsUser: 10001
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: rayft:0.11.0  # as in kubernetes.yaml
              imagePullPolicy: Never
              args: [backup, "s3://bucket/rayft", --keep=14, "--address=rayft-bolt:7687"]
              envFrom: [{secretRef: {name: rayft-backup}}]
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts: [{name: tmp, mountPath: /tmp}]
          volumes: [{name: tmp, emptyDir: {}}]
