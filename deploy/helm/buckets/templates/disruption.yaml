{{- if not (include "buckets.mode" .) -}}
# Maintenance of the cluster (kubectl drain) stops one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "buckets.name" . }}
  labels: {{- include "buckets.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "buckets.selector" . | nindent 6 }}
{{- end }}
