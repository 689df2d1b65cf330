{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- if and $v.serviceAccount.create $v.serviceAccount.name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $v.serviceAccount.name | quote }}
  labels: {{- include "buckets.labels" . | nindent 4 }}
{{- end }}
{{- end }}
