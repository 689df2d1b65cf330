{{- if include "buckets.mode" . }}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- $name := include "buckets.server.name" . }}
{{- $scheme := ternary "https" "http" $v.tls.enabled }}
{{- range $component, $service := dict "s3" $v.service "console" $v.consoleService }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}{{ if eq $component "console" }}-console{{ end }}
  labels: {{- include "buckets.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
  annotations: {{ .annotations | default dict | toJson }}
spec:
  {{- $fields := pick . "type" "clusterIP" "externalIPs" }}
  {{- if has .type (list "NodePort" "LoadBalancer") }}{{ $_ := merge $fields (pick . "externalTrafficPolicy") }}{{ end }}
  {{- if eq .type "LoadBalancer" }}{{ $_ := merge $fields (pick . "loadBalancerIP" "loadBalancerSourceRanges") }}{{ end }}
  {{- range $field, $value := $fields }}
  {{- if $value }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  selector: {{- include "buckets.server.selector" $ | nindent 4 }}
  ports:
    - name: {{ $scheme }}
      port: {{ .port }}
      targetPort: {{ $component }}
      {{- if and (eq .type "NodePort") .nodePort }}
      nodePort: {{ .nodePort }}
      {{- end }}
{{- end }}
{{- with include "buckets.server.metricsPort" . }}
---
# The metrics need no token here, so this Service is never reachable from outside the cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "buckets.labels" $ | nindent 4 }}
    app.kubernetes.io/component: metrics
spec:
  selector: {{- include "buckets.server.selector" $ | nindent 4 }}
  ports:
    - { name: metrics, port: {{ . }}, targetPort: metrics }
{{- end }}
{{- if eq (include "buckets.mode" .) "distributed" }}
---
# Gives each node its name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-svc
  labels: {{- include "buckets.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "buckets.server.selector" . | nindent 4 }}
  ports:
    - { name: {{ $scheme }}, port: {{ $v.minioAPIPort }} }
    - { name: nodes, port: {{ add $v.minioAPIPort 10000 }} }
{{- end }}
{{- end }}
