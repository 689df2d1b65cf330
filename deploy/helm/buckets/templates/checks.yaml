{{- /* Refuses what would lose data or protection. Creates nothing. */}}
{{- $mode := include "buckets.mode" . }}
{{- $name := include "buckets.server.name" . }}
{{- $owner := "meta.helm.sh/release-name" }}
{{- if $mode }}
  {{- $v := include "buckets.server.values" . | fromYaml }}
  {{- if not (has $mode (list "standalone" "distributed")) }}{{ fail "mode must be standalone or distributed" }}{{ end }}
  {{- if hasSuffix "minio/minio" $v.image.repository }}{{ fail "image.repository names MinIO's image: set it to your image of Buckets" }}{{ end }}
  {{- if $v.customCommands }}{{ fail "customCommands are not run: use buckets, users, policies and svcaccts, or a Job of your own" }}{{ end }}
  {{- if ($v.networkPolicy).enabled }}{{ fail "networkPolicy.enabled is not supported: create the NetworkPolicy yourself, and remove this value" }}{{ end }}
  {{- if ($v.etcd).endpoints }}{{ fail "etcd.endpoints is not supported: Buckets keeps its users on its own disks" }}{{ end }}
  {{- if $v.auth }}{{ fail "auth is not supported: use rootUser and rootPassword, or existingSecret" }}{{ end }}
  {{- if and $v.bucketRoot (not (hasPrefix (print (clean $v.mountPath) "/") (print (clean $v.bucketRoot) "/"))) }}
    {{- fail "bucketRoot must be below mountPath, or the data would not be on the volume" }}
  {{- end }}
  {{- if and (eq $mode "distributed") $v.persistence.existingClaim }}{{ fail "persistence.existingClaim needs mode: standalone" }}{{ end }}
{{- end }}
{{- if .Release.IsUpgrade }}
  {{- $ours := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "buckets.name" .) }}
  {{- if and $mode (hasSuffix "-nodes" (dig "spec" "serviceName" "" $ours)) }}
    {{- fail "this release has a cluster file: remove mode, rootUser, rootPassword, existingSecret, persistence and drivesPerNode" }}
  {{- end }}
  {{- $single := lookup "apps/v1" "Deployment" .Release.Namespace $name }}
  {{- if and (ne $mode "standalone") (eq (dig "metadata" "annotations" $owner "" $single) .Release.Name) }}
    {{- fail "this release has a single server: set mode: standalone, or it would lose its volume" }}
  {{- end }}
  {{- $several := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- if and (hasSuffix "-svc" (dig "spec" "serviceName" "" $several)) (eq (dig "metadata" "annotations" $owner "" $several) .Release.Name) }}
    {{- if hasPrefix "minio-" (dig "metadata" "labels" "chart" "" $several) }}
      {{- fail "the volumes of a distributed MinIO cannot be taken over: install another release, and run `bucketsctl migrate`" }}
    {{- end }}
    {{- if ne $mode "distributed" }}{{ fail "this release has several servers: set mode: distributed" }}{{ end }}
  {{- end }}
{{- end }}
