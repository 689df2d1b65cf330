{{- with include "buckets.sftp" . | fromYaml }}
{{- $mode := include "buckets.mode" $ }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include (empty $mode | ternary "buckets.name" "buckets.server.name") $ }}-sftp
  labels: {{- include "buckets.labels" $ | nindent 4 }}
    app.kubernetes.io/component: sftp
  annotations: {{ .service.annotations | default dict | toJson }}
spec:
  type: {{ .service.type }}
  {{- if ne .service.type "ClusterIP" }}
  # Policies, logs and the limit of logins need the addresses of the clients.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include (empty $mode | ternary "buckets.selector" "buckets.server.selector") $ | nindent 4 }}
  ports:
    - { name: sftp, port: {{ .service.port }}, targetPort: sftp }
{{- end }}
