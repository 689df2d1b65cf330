{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- $config := $v.config | default "" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-declared
  labels: {{- include "buckets.labels" . | nindent 4 }}
stringData:
  node.toml: {{ toJson $config }}
  buckets.json: {{ include "buckets.declared" . | default "{}" | toJson }}
  drain.sh: |
    {{- include "buckets.drain" $name | nindent 4 }}
{{- if and (not $v.existingSecret) $v.rootPassword (lt (len (include "buckets.text" $v.rootPassword)) 8) }}
  {{- fail "rootPassword needs at least 8 characters" }}
{{- end }}
{{- if include "buckets.isRootFromJob" . }}
  {{- /* The Secret of the Job has only the keys that it generates. */}}
  {{- range $key, $value := pick $v "rootUser" "rootPassword" }}
  {{ $key }}: {{ include "buckets.text" $value | toJson }}
  {{- end }}
{{- else if not $v.existingSecret }}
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
