{{- with .Values.monitoring.secret -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $.Release.Name }}
  labels: {{ toJson $.Values.monitoring.labels }}
spec:
  selector:
    matchLabels: {app: {{ $.Release.Name }}}
  podMetricsEndpoints:
    - port: bolt
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- with $.Values.tls.clientsSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ $.Release.Name }}-bolt.{{ $.Release.Namespace }}.svc.cluster.local
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
{{- end }}
