{{- if not (include "buckets.mode" .) -}}
{{- $name := include "buckets.name" . }}
# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "buckets.labels" . | nindent 4 }}
    app.kubernetes.io/component: s3
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "buckets.selector" . | nindent 4 }}
  ports:
    - { name: s3, port: {{ .Values.service.port }}, targetPort: s3 }
---
# Gives each node the name that it has in the cluster file. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "buckets.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "buckets.selector" . | nindent 4 }}
  ports:
    - { name: nodes, port: 9100, targetPort: nodes }
    - { name: metrics, port: 9001, targetPort: metrics }
    - { name: s3, port: 9000, targetPort: s3 }
{{- end }}
