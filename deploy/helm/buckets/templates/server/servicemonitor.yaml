{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- $asMinio := $v.metrics.serviceMonitor.enabled }}
{{- $monitor := merge $v.metrics.serviceMonitor $v.serviceMonitor }}
{{- if $monitor.enabled }}
{{- $labels := merge (include "buckets.labels" . | fromYaml) (or $monitor.additionalLabels $monitor.labels dict) }}
{{- $metricsPort := include "buckets.server.metricsPort" . }}
{{- $scheme := ternary "https" "http" (and $v.tls.enabled (not $metricsPort)) }}
{{- $port := ternary "metrics" $scheme (not (empty $metricsPort)) }}
{{- $address := printf "%s.%s:%v" $name .Release.Namespace $v.service.port }}
{{- if $metricsPort }}{{ $address = printf "%s-metrics.%s:%s" $name .Release.Namespace $metricsPort }}{{ end }}
{{- $scrape := dict "interval" $monitor.interval }}
{{- with $monitor.scrapeTimeout }}{{ $_ := set $scrape "scrapeTimeout" . }}{{ end }}
{{- if not $metricsPort }}
  {{- $_ := set $scrape "authorization" (dict "credentials" (dict "name" (print $name "-prometheus") "key" "token")) }}
{{- end }}
{{- if eq $scheme "https" }}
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
      app.kubernetes.io/component: {{ if $metricsPort }}metrics{{ else }}s3{{ end }}
  endpoints:
    - port: {{ $port }}
      scheme: {{ $scheme }}
      path: /metrics
      {{- toYaml $scrape | nindent 6 }}
      relabelings:
        - { targetLabel: job, replacement: buckets }
    {{- if and $asMinio $monitor.includeNode }}
    - port: {{ $port }}
      scheme: {{ $scheme }}
      path: /minio/v2/metrics/node
      {{- toYaml $scrapeAsMinio | nindent 6 }}
    {{- end }}
{{- /* Each node answers for all, so the Service is asked once. */}}
{{- $paths := list }}
{{- if $asMinio }}{{ $paths = list "cluster" }}{{ end }}
{{- if and $asMinio $monitor.includeBucket }}{{ $paths = append $paths "bucket" }}{{ end }}
{{- range $paths }}
---
apiVersion: monitoring.coreos.com/v1
kind: Probe
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{ toJson $labels }}
spec:
  jobName: {{ $name }}
  prober: { url: "{{ $address }}", scheme: {{ $scheme }}, path: /minio/v2/metrics/{{ . }} }
  targets: { staticConfig: { static: ["{{ $name }}.{{ $.Release.Namespace }}"] } }
  {{- toYaml $scrapeAsMinio | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
