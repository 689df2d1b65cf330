{{- if and .Values.serviceMonitor.enabled (not (include "buckets.mode" .)) }}
# Names the job as the rules of deploy/prometheus/alerts.yml expect it.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "buckets.name" . }}
  labels: {{- include "buckets.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "buckets.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - { targetLabel: job, replacement: buckets }
{{- end }}
