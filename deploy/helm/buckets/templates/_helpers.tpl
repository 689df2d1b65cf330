{{- define "buckets.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-{{ .Chart.Name }}{{ end }}
{{- end }}

{{- define "buckets.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "buckets.labels" -}}
{{ include "buckets.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "buckets.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* standalone or distributed for the values of MinIO's chart (templates/server). Empty for a deployment with a cluster file. */}}
{{- define "buckets.mode" -}}
{{- with .Values }}
{{- if or .mode .rootUser .rootPassword .existingSecret .persistence .drivesPerNode }}{{ .mode | default "distributed" }}{{ end }}
{{- end }}
{{- end }}

{{/* The resources of a node with a cluster file. In values.yaml, the defaults would be merged into MinIO's values, too. */}}
{{- define "buckets.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) }}
{{- range $kind := kindIs "map" .Values.resources | ternary (list "requests" "limits") list }}
  {{- $given := dig $kind dict $resources }}
  {{- if kindIs "map" $given }}
    {{- $amounts := dict "cpu" 4 "memory" "8Gi" }}
    {{- range $name, $amount := $given }}
      {{- if kindIs "invalid" $amount }}{{ $_ := unset $amounts $name }}{{ else }}{{ $_ := set $amounts $name $amount }}{{ end }}
    {{- end }}
    {{- $_ := set $resources $kind $amounts }}
  {{- else }}
    {{- $_ := unset $resources $kind }}
  {{- end }}
{{- end }}
{{- toYaml $resources }}
{{- end }}
