{{/*
This folder runs `bucketsd server` from the values of MinIO's chart. Names and selectors are the ones of that chart, so that clients find
their Service, and `helm upgrade` keeps the claim and root's Secret.
*/}}

{{- define "buckets.server.values" -}}
{{- $values := .Files.Get "server-defaults.yaml" | fromYaml }}
{{- range $key, $value := deepCopy .Values }}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := mergeOverwrite $values (dict $key $value) }}{{ end }}
{{- end }}
{{- toYaml $values }}
{{- end }}

{{/* A parent chart may have given this one an alias. */}}
{{- define "buckets.server.app" -}}
{{- .Values.nameOverride | default (eq .Chart.Name "buckets" | ternary "minio" .Chart.Name) }}
{{- end }}

{{- define "buckets.server.name" -}}
{{- $app := include "buckets.server.app" . }}
{{- $usual := contains $app .Release.Name | ternary .Release.Name (print .Release.Name "-" $app) }}
{{- .Values.fullnameOverride | default $usual | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "buckets.server.selector" -}}
app: {{ include "buckets.server.app" . | quote }}
release: {{ .Release.Name | quote }}
{{- end }}

{{/*
What follows the name of a pod in its URL. MinIO's certificates end in .svc, or in a domain that the values name. A release that has the long
names keeps them; without `lookup`, bucketsd does that.
*/}}
{{- define "buckets.server.domain" -}}
{{- $name := include "buckets.server.name" . }}
{{- $short := printf "%s-svc.%s.svc" $name .Release.Namespace }}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" dict | toJson }}
{{- $kept := regexFind (printf "[}][.]%s[^/\"]*" (regexQuoteMeta $short)) $present | trimPrefix "}." }}
{{- $domain := .Values.clusterDomain | default "cluster.local" }}
{{- $kept | default (eq $domain "cluster.local" | ternary $short (print $short "." $domain)) }}
{{- end }}

{{/* The spec of a claim, from `persistence`. */}}
{{- define "buckets.server.claim" -}}
accessModes: [{{ .accessMode }}]
resources: { requests: { storage: {{ .size }} } }
{{- with .storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- end }}

{{/* Entries of `env`, from `oidc`. */}}
{{- define "buckets.server.openId" -}}
{{- $keys := dict "CLIENT_ID" .existingClientIdKey "CLIENT_SECRET" .existingClientSecretKey }}
{{- $values := dict "CONFIG_URL" (required "oidc.enabled needs oidc.configUrl" .configUrl) "CLIENT_ID" .clientId "CLIENT_SECRET" .clientSecret
  "CLAIM_NAME" .claimName "CLAIM_PREFIX" .claimPrefix "SCOPES" .scopes "DISPLAY_NAME" .displayName }}
{{- range $name, $value := $values }}
{{- if and $.existingClientSecretName (get $keys $name) }}
- name: MINIO_IDENTITY_OPENID_{{ $name }}
  valueFrom: { secretKeyRef: { name: {{ quote $.existingClientSecretName }}, key: {{ get $keys $name | quote }} } }
{{- else if $value }}
- { name: MINIO_IDENTITY_OPENID_{{ $name }}, value: {{ include "buckets.text" $value | toJson }} }
{{- end }}
{{- end }}
{{- end }}

{{/* The port at which Prometheus reads the metrics without a token. Empty if nothing scrapes them, or if they are not public. */}}
{{- define "buckets.server.metricsPort" -}}
{{- $v := include "buckets.server.values" . | fromYaml }}
{{- if and (or $v.metrics.serviceMonitor.enabled $v.serviceMonitor.enabled) $v.metrics.serviceMonitor.public }}{{ add $v.minioAPIPort 10001 }}{{ end }}
{{- end }}
