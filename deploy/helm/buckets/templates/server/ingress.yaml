{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- range $service, $ingress := dict $name $v.ingress (print $name "-console") $v.consoleIngress }}
{{- if .enabled }}
{{- $hosts := .hosts | default (list .host) }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $service }}
  labels: {{ merge (include "buckets.labels" $ | fromYaml) (.labels | default dict) | toJson }}
  annotations: {{ .annotations | default dict | toJson }}
spec:
  {{- with or .ingressClassName .className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with or .tls (and .tlsSecret (list (dict "hosts" $hosts "secretName" .tlsSecret))) }}
  tls: {{- tpl (toYaml .) $ | nindent 4 }}
  {{- end }}
  rules:
    {{- range $hosts }}
    - host: {{ if kindIs "string" . }}{{ tpl . $ | quote }}{{ else }}{{ fail "an ingress that is enabled needs hosts, a list of names" }}{{ end }}
      http:
        paths:
          - path: {{ $ingress.path | quote }}
            pathType: Prefix
            backend:
              service: { name: {{ $service }}, port: { name: {{ ternary "https" "http" $v.tls.enabled }} } }
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
