{{- define "rayft.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "rayft.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsUser: 10001
  runAsGroup: 10001
  runAsNonRoot: true
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecret }}
imagePullSecrets: [{name: {{ quote . }}}]
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The beginning of the init container that holds a pod back. Its argument is the pod's key. */}}
{{- define "rayft.maintenance" -}}
# It holds the pod back while the ConfigMap for maintenance has its key, so that you can run commands here.
- name: maintenance
  command: [sh, -c, 'trap "exit 1" TERM; while [ -e /maintenance/{{ . }} ]; do sleep 1; done']
{{- end }}

{{- define "rayft.maintenanceVolume" -}}
- name: maintenance
  configMap: {name: {{ .Release.Name }}-maintenance, optional: true}
{{- end }}
