{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- $monitor := merge $v.metrics.serviceMonitor $v.serviceMonitor }}
{{- if $monitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ merge (include "buckets.labels" . | fromYaml) (or $monitor.additionalLabels $monitor.labels dict) | toJson }}
spec:
  selector:
    matchLabels: {{- include "buckets.selector" . | nindent 6 }}
      app.kubernetes.io/component: s3
  endpoints:
    - port: {{ ternary "https" "http" $v.tls.enabled }}
      path: /metrics
      interval: {{ $monitor.interval }}
      {{- with $monitor.scrapeTimeout }}
      scrapeTimeout: {{ . }}
      {{- end }}
      {{- if $v.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}
        ca: { secret: { name: {{ tpl $v.tls.certSecret . }}, key: {{ $v.tls.publicCrt }} } }
      {{- end }}
      relabelings:
        - { targetLabel: job, replacement: buckets }
{{- end }}
{{- end }}
