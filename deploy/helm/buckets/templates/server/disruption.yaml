{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- if $v.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "buckets.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ $v.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels: {{- include "buckets.server.selector" . | nindent 6 }}
{{- end }}
{{- end }}
