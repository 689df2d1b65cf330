{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-declared
  labels: {{- include "buckets.labels" . | nindent 4 }}
stringData:
  node.toml: {{ $v.config | default "" | toJson }}
  buckets.json: {{ include "buckets.declared" . | default "{}" | toJson }}
{{- if not $v.existingSecret }}
{{- if and $v.rootPassword (lt (len (include "buckets.text" $v.rootPassword)) 8) }}{{ fail "rootPassword needs at least 8 characters" }}{{ end }}
{{- $present := lookup "v1" "Secret" .Release.Namespace $name }}
---
# Keys that are not given are generated once.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "buckets.labels" . | nindent 4 }}
data:
  {{- range $key, $length := dict "rootUser" 20 "rootPassword" 40 }}
  {{ $key }}: {{ include "buckets.text" (get $v $key) | b64enc | default (dig "data" $key (randAlphaNum $length | b64enc) $present) | quote }}
  {{- end }}
{{- end }}
{{- end }}
