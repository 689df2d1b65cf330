{{/* What the pods of both modes share: probes, the way to stop, and the security context. */}}

{{/* Takes the scheme. /health answers as long as the process works, and /ready only if it can serve and the others reach it. */}}
{{- define "buckets.probes" -}}
# The port may be closed until the other nodes run, so a start may take an hour.
startupProbe:
  httpGet: { path: /health, port: s3, scheme: {{ upper . }} }
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 1800
readinessProbe:
  httpGet: { path: /ready, port: s3, scheme: {{ upper . }} }
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 2
livenessProbe:
  httpGet: { path: /health, port: s3, scheme: {{ upper . }} }
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
{{- end }}

{{/* After draining, a node finishes the requests in progress, for up to five minutes. */}}
{{- define "buckets.gracePeriod" -}}
terminationGracePeriodSeconds: {{ add .Values.drainSeconds 360 }}
{{- end }}

{{/* Takes the root context and the folder of drain.sh. */}}
{{- define "buckets.preStop" -}}
lifecycle:
  preStop:
    exec:
      # For `timeout`, 0 means no limit.
      command: [timeout, {{ max 1 (first .).Values.drainSeconds | quote }}, sh, {{ last . }}/drain.sh]
{{- end }}

{{/* Stops a node only when the deployment can do without it. Takes the name of the Service. */}}
{{- define "buckets.drain" -}}
# These variables may name the store behind a gateway bucket or a tier, and bucketsctl would then refuse to choose a server.
unset AWS_ENDPOINT_URL AWS_ENDPOINT_URL_S3
unanswered=0
while [ "$unanswered" -lt 20 ]; do
    nodes="$(bucketsctl node list --json)"
    if [ -z "$nodes" ]; then
        unanswered=$((unanswered + 1))
    else
        unanswered=0
        node="$(echo "$nodes" | grep -o "\"$POD\.[^\"/ ]*:[0-9]*\"" | head -n 1 | tr -d '"')"
        # A node that was removed, or not added yet, has nothing that others need.
        if [ -z "$node" ] || refusal="$(bucketsctl node drain "$node" 2>&1)"; then break; fi
        # With so few nodes that none may be missing, waiting does not help.
        case "$refusal" in *"cannot tolerate the loss of this node"*) break ;; esac
    fi
    # After `helm uninstall` all nodes stop, and none can wait for the others: names resolve, but not that of the Service.
    if getent hosts kubernetes.default && ! getent hosts {{ . }}; then break; fi
    sleep 2
done
# Until the endpoints of the Service are updated.
sleep 5
{{- end }}

{{/* Whether a node replaces its empty disks by itself. `--reuse-values` of an earlier release lacks the value. */}}
{{- define "buckets.admitEmptyDisks" -}}
{{- eq (toString .Values.admitEmptyDisks) "false" | ternary "off" "on" }}
{{- end }}

{{/* The user of the image, or the owner of the files that MinIO has left on a volume. */}}
{{- define "buckets.defaultUser" -}}
{{- if include "buckets.mode" . }}1000{{ else }}9000{{ end }}
{{- end }}

{{/* Not empty if the user is left to OpenShift, which refuses all that are outside the range of the namespace. */}}
{{- define "buckets.isUserAssigned" -}}
{{- $given := .Values.securityContext | default dict }}
{{- if and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (not (hasKey $given "runAsUser")) (dig "enabled" true $given) }}true{{ end }}
{{- end }}

{{/* As JSON: the contexts of the `pod` and of each `container`. */}}
{{- define "buckets.securityContexts" -}}
{{- $given := .Values.securityContext | default dict }}
{{- $ofContainer := omit (.Values.containerSecurityContext | default dict) "enabled" }}
{{- $isEnabled := dig "enabled" true $given }}
{{- $ofPod := ternary (omit $given "enabled") dict $isEnabled }}
{{- $pod := dict "seccompProfile" .Values.seccompProfile "fsGroupChangePolicy" "OnRootMismatch" }}
{{- $container := dict "allowPrivilegeEscalation" false }}
{{- if and $isEnabled (not (include "buckets.isUserAssigned" .)) }}
  {{- range list "runAsUser" "runAsGroup" "fsGroup" }}{{ $_ := set $pod . (include "buckets.defaultUser" $ | int) }}{{ end }}
{{- end }}
{{- /* Root needs its capabilities for the files of other users. Without a user, `bucketsd server` may run as root, as MinIO does. */}}
{{- $user := dig "runAsUser" (dig "runAsUser" $pod.runAsUser $ofPod) $ofContainer }}
{{- $isNeverRoot := or (not (include "buckets.mode" .)) (include "buckets.isUserAssigned" .) }}
{{- if or $user (and (kindIs "invalid" $user) $isNeverRoot) }}
  {{- $_ := set $pod "runAsNonRoot" true }}
  {{- $_ := set $container "readOnlyRootFilesystem" true }}
  {{- $_ := set $container "capabilities" (dict "drop" (list "ALL")) }}
{{- end }}
{{- with $ofContainer.capabilities }}{{ $_ := set $ofContainer "capabilities" (merge (deepCopy .) ($container.capabilities | default dict)) }}{{ end }}
{{- include "buckets.override" (list $pod $ofPod) }}
{{- include "buckets.override" (list $container $ofContainer) }}
{{- dict "pod" $pod "container" $container | toJson }}
{{- end }}
