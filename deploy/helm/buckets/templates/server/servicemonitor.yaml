{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- $asMinio := $v.metrics.serviceMonitor.enabled }}
{{- $monitor := merge $v.metrics.serviceMonitor $v.serviceMonitor }}
{{- if $monitor.enabled }}
{{- $labels := merge (include "buckets.labels" . | fromYaml) (or $monitor.additionalLabels $monitor.labels dict) }}
{{- $scheme := ternary "https" "http" $v.tls.enabled }}
{{- $scrape := dict "interval" $monitor.interval }}
{{- with $monitor.scrapeTimeout }}{{ $_ := set $scrape "scrapeTimeout" . }}{{ end }}
{{- if $v.tls.enabled }}
  {{- $ca := dict "secret" (dict "name" (tpl $v.tls.certSecret .) "key" $v.tls.publicCrt) }}
  {{- $_ := set $scrape "tlsConfig" (dict "serverName" $name "ca" $ca) }}
{{- end }}
{{- /* MinIO's paths also have the node's own metrics, which sums would count twice. */}}
{{- $dropOwn := dict "action" "drop" "sourceLabels" (list "__name__") "regex" "buckets_.*" }}
{{- $scrapeAsMinio := merge (dict "metricRelabelings" (list $dropOwn)) $scrape }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "buckets.selector" . | nindent 6 }}
      app.kubernetes.io/component: s3
  endpoints:
    - port: {{ $scheme }}
      scheme: {{ $scheme }}
      path: /metrics
      {{- toYaml $scrape | nindent 6 }}
      relabelings:
        - { targetLabel: job, replacement: buckets }
    {{- if and $asMinio $monitor.includeNode }}
    - port: {{ $scheme }}
      scheme: {{ $scheme }}
      path: /minio/v2/metrics/node
      {{- toYaml $scrapeAsMinio | nindent 6 }}
    {{- end }}
{{- /* Each node answers for all, so the Service is asked once. */}}
{{- $paths := list }}
{{- if $asMinio }}{{ $paths = list "cluster" }}{{ end }}
{{- if include "buckets.server.scrapesBuckets" . }}{{ $paths = append $paths "bucket" }}{{ end }}
{{- range $paths }}
---
apiVersion: monitoring.coreos.com/v1
kind: Probe
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{ toJson $labels }}
spec:
  jobName: {{ $name }}
  prober: { url: "{{ $name }}.{{ $.Release.Namespace }}:{{ $v.service.port }}", scheme: {{ $scheme }}, path: /minio/v2/metrics/{{ . }} }
  targets: { staticConfig: { static: ["{{ $name }}.{{ $.Release.Namespace }}"] } }
  {{- toYaml $scrapeAsMinio | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
