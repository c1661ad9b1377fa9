{{/* Pod names are node ids, and a StatefulSet adds a hash to its name in a label. Both have at most 63 characters. */}}
{{- define "ursula.name" -}}
{{- $name := ternary .Release.Name (printf "%s-ursula" .Release.Name) (contains "ursula" .Release.Name) -}}
{{- if or (gt (len $name) 52) (contains "." $name) }}{{ fail "the release's name must have at most 45 characters, and no dot" }}{{ end -}}
{{- $name -}}
{{- end -}}

{{/* Takes a list of the root and, optionally, a component. */}}
{{- define "ursula.selector" -}}
app.kubernetes.io/name: ursula
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- range rest . }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end -}}

{{/* The cluster addresses of all nodes. Takes a list of the root, and whether to put each node's id before its address. */}}
{{- define "ursula.addresses" -}}
{{- $root := first . }}{{ $name := include "ursula.name" $root }}{{ $all := list -}}
{{- range $i := until (int $root.Values.nodes.count) -}}
{{- $address := printf "%s-%d.%s-nodes.%s.svc.%s:5437" $name $i $name $root.Release.Namespace $root.Values.clusterDomain -}}
{{- $all = append $all (ternary (printf "%s-%d=%s" $name $i $address) $address (last $)) -}}
{{- end -}}
{{- join "," $all -}}
{{- end -}}

{{/* The name of the nodes' volume, with which their claims begin. With --reuse-values, values that are new since 0.5 may be missing. */}}
{{- define "ursula.volume" -}}
{{- .Values.nodes.storage.name | default "data" -}}
{{- end -}}

{{- define "ursula.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.nodes.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.nodes.storage.size }}
{{- end -}}

{{/* The settings that a component has no flag for, separated by spaces. */}}
{{- define "ursula.foreignSettings" -}}
{{- if eq . "node" -}}
stale-reads
{{- else -}}
engine replicas replace-after hot-bytes flush-at evict-at reject-at cold-interval cold-grace erase-within cold-compress s3-kms-key
segment-bytes journal-shards unfit-below fit-above expiry-grace max-streams cache-streams allow-loopback-webhooks drill backup-interval backup-keep
{{- end -}}
{{- end -}}

{{/* The flags that nodes and edges share. Takes a list of the root, the component and the role's values. */}}
{{- define "ursula.flags" -}}
{{- $values := (first .).Values }}{{ $role := last . }}{{ $auth := $values.auth -}}
{{- $flags := dict "log-format" "json" "drain-delay" "5s" -}}
{{- if $auth.secret -}}
{{- $_ := merge $flags (dict "auth" "tokens" "auth-tokens" "/etc/ursula/auth/tokens.toml") -}}
{{- if $auth.policy }}{{ $_ := set $flags "policy" "/etc/ursula/auth/policy.toml" }}{{ end -}}
{{- if $auth.urlKey }}{{ $_ := set $flags "url-key" "/etc/ursula/auth/url.key" }}{{ end -}}
{{- else if or $auth.policy $auth.urlKey }}{{ fail "auth.policy and auth.urlKey need auth.secret" -}}
{{- end -}}
{{- if and (eq (index . 1) "node") (ne (($values.backup).interval | default "0") "0") -}}
{{- if not (hasPrefix "s3://" (toString ($role.settings.cold | default $values.settings.cold))) }}{{ fail "backup.interval needs settings.cold in S3" }}{{ end -}}
{{- $_ := merge $flags (dict "backup-interval" $values.backup.interval "backup-keep" ($values.backup.keep | default 7)) -}}
{{- end -}}
{{- $shared := deepCopy $values.settings -}}
{{- range regexSplit `\s+` (include "ursula.foreignSettings" (index . 1)) -1 }}{{ $_ := unset $shared . }}{{ end -}}
{{- range $settings := list $shared $role.settings }}{{ range $key, $value := $settings -}}
{{- if has $key (list "listen" "admin-listen" "cluster-listen" "data" "node-id" "peers" "nodes" "groups" "zone" "insecure" "cluster-cert" "cluster-key" "cluster-ca" "cluster-insecure") -}}
{{- fail (printf "the chart sets %s itself: remove it from settings" $key) -}}
{{- else if eq $key "shed-at" }}{{ fail "the setting shed-at was removed: rename it to evict-at" -}}
{{- end -}}
{{- $_ := set $flags $key $value -}}
{{- end }}{{ end -}}
{{- if eq $auth.insecure (ne ($flags.auth | default "none") "none") }}{{ fail "set either auth.secret (or settings.auth), or auth.insecure" }}{{ end -}}
{{- if and (eq (toString $flags.auth) "jwt") (not $flags.policy) -}}
{{- fail "settings.auth=jwt needs a policy, or every user of the issuer could read and delete all streams: add policy.toml to auth.secret and set auth.policy, or set settings.policy" -}}
{{- end -}}
{{- if $auth.insecure }}{{ $_ := set $flags "insecure" true }}{{ end -}}
{{- if ne (include "ursula.tlsMode" (first .)) "insecure" -}}
{{- $_ := merge $flags (dict "cluster-cert" "/etc/ursula/tls/tls.crt" "cluster-key" "/etc/ursula/tls/tls.key" "cluster-ca" "/etc/ursula/tls/ca.crt") -}}
{{- end -}}
- --listen=:4437
- --admin-listen=:4438
{{- range $key, $value := $flags }}
- {{ printf "--%s=%s" $key (ternary (toString $value) (toJson $value) (kindIs "string" $value)) | replace "$" "$$" | quote }}
{{- end }}
{{- end -}}

{{/* The flags of a node, except --data. */}}
{{- define "ursula.nodeFlags" -}}
- --node-id=$(POD_NAME)
- --cluster-listen=:5437
- --peers={{ include "ursula.addresses" (list . true) }}
- --groups={{ .Values.nodes.groups }}
{{ include "ursula.flags" (list . "node" .Values.nodes) }}
{{- end -}}

{{/* The settings of a node that are variables, because an earlier image would refuse their flags. */}}
{{- define "ursula.nodeEnv" -}}
{{- if eq (include "ursula.tlsMode" .) "insecure" -}}
- { name: URSULA_CLUSTER_INSECURE, value: "true" }
{{- end -}}
{{- end -}}

{{- define "ursula.edgeFlags" -}}
- --nodes={{ include "ursula.addresses" (list . false) }}
{{ include "ursula.flags" (list . "edge" .Values.edges) }}
{{- end -}}

{{/* What all containers share. */}}
{{- define "ursula.anyContainer" -}}
image: {{ required "image is required: build one with infra/docker/Dockerfile" .Values.image | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{/* The resources of a hook, which must find room beside the running pods. */}}
{{- define "ursula.hookResources" -}}
{"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"cpu": "1", "memory": "256Mi"}}
{{- end -}}

{{/* What the containers with a role's settings share. Takes a list of the root, the component and the role's values. */}}
{{- define "ursula.container" -}}
{{- $values := (first .).Values }}{{ $role := last . }}{{ $defaults := list -}}
{{- if eq (index . 1) "node" }}{{ $defaults = list (dict "configMapRef" (dict "name" (printf "%s-nodes" (include "ursula.name" (first .))))) }}{{ end -}}
{{ include "ursula.anyContainer" (first .) }}
envFrom: {{ toJson (concat $defaults (default list $values.envFrom) | default list) }}
resources: {{ toJson $role.resources }}
{{- end -}}

{{/* The mounts of a server, except its data. */}}
{{- define "ursula.mounts" -}}
- { name: tmp, mountPath: /tmp }
{{- if .Values.auth.secret }}
- { name: auth, mountPath: /etc/ursula/auth, readOnly: true }
{{- end }}
{{- if ne (include "ursula.tlsMode" .) "insecure" }}
- { name: tls, mountPath: /etc/ursula/tls, readOnly: true }
{{- end }}
{{- end -}}

{{/* What the containers of nodes and edges share, but for their arguments. Takes the same list as ursula.container. */}}
{{- define "ursula.server" -}}
{{ include "ursula.container" . }}
readinessProbe:
  httpGet: { path: /readyz, port: admin }
  periodSeconds: 2
  timeoutSeconds: 2
livenessProbe:
  httpGet: { path: /healthz, port: admin }
  timeoutSeconds: 5
  failureThreshold: 6
volumeMounts:
  - { name: {{ ternary (include "ursula.volume" (first .) | quote) "data" (eq (index . 1) "node") }}, mountPath: /var/lib/ursula }
  {{- include "ursula.mounts" (first .) | nindent 2 }}
{{- end -}}

{{/* What all pods share. Takes a list of the root and the role's values. */}}
{{- define "ursula.anyPod" -}}
{{- $root := first . }}{{ $role := last . -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson $root.Values.imagePullSecrets }}
nodeSelector: {{ toJson $role.nodeSelector }}
tolerations: {{ toJson $role.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end -}}

{{/* What the pods with a role's settings share. It ends with their volumes. Takes a list of the root, the component and the role's values. */}}
{{- define "ursula.pod" -}}
{{- $root := first . }}{{ $component := index . 1 }}{{ $role := last . -}}
serviceAccountName: {{ include "ursula.name" $root }}
automountServiceAccountToken: false
terminationGracePeriodSeconds: 120
{{ include "ursula.anyPod" (list $root $role) }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ $root.Values.zones.whenUnsatisfiable }}
    labelSelector:
      matchLabels: {{- include "ursula.selector" (list $root $component) | nindent 8 }}
volumes:
  - { name: tmp, emptyDir: {} }
  {{- if eq $component "edge" }}
  - { name: data, emptyDir: {} }
  {{- end }}
  {{- with $root.Values.auth.secret }}
  - { name: auth, secret: { secretName: {{ quote . }} } }
  {{- end }}
  {{- with include "ursula.tlsVolume" . }}{{ nindent 2 . }}{{ end }}
{{- end -}}
