{{/* The Secret that the Job of certificates.yaml creates. */}}
{{- define "ursula.generatedSecret" -}}
{{- include "ursula.name" . }}-cluster-tls
{{- end -}}

{{/* The mode of a pod: own, generated or insecure. Takes a list of the root and the pod's spec. */}}
{{- define "ursula.tlsModeOfPod" -}}
{{- $mode := "insecure" }}{{ $generated := include "ursula.generatedSecret" (first .) -}}
{{- range (last .).volumes }}{{ if eq .name "tls" }}{{ $mode = ternary "generated" "own" (eq .secret.secretName $generated) }}{{ end }}{{ end -}}
{{- $mode -}}
{{- end -}}

{{/*
The mode of the installed release, or nothing if there is none to find. The ConfigMap records it, because the StatefulSet is absent
during a recovery and while volumes grow. The chart of 0.10 has not recorded it.
*/}}
{{- define "ursula.installedTLSMode" -}}
{{- $name := include "ursula.name" . }}{{ $namespace := .Release.Namespace -}}
{{- with lookup "v1" "ConfigMap" $namespace (printf "%s-nodes" $name) | dig "metadata" "annotations" "ursula/cluster-tls" "" -}}
  {{- . -}}
{{- else -}}
  {{- $pod := lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "template" dict | default (lookup "v1" "Pod" $namespace (printf "%s-0" $name)) -}}
  {{- with $pod.spec }}{{ include "ursula.tlsModeOfPod" (list $ .) }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The mode of the cluster port. Unless the values choose, an installed release keeps its mode, and a new one gets certificates. */}}
{{- define "ursula.tlsMode" -}}
{{- if and .Values.nodes.tlsSecret .Values.clusterTLS -}}
  {{- fail "set either nodes.tlsSecret or clusterTLS" -}}
{{- else if .Values.nodes.tlsSecret -}}
  own
{{- else if .Values.clusterTLS -}}
  {{- .Values.clusterTLS -}}
{{- else -}}
  {{- $installed := include "ursula.installedTLSMode" . -}}
  {{- if eq $installed "own" -}}
    {{- fail "the release has certificates of your own: keep nodes.tlsSecret, or choose clusterTLS (docs/operate/kubernetes.md#turn-on-tls)" -}}
  {{- else if $installed -}}
    {{- $installed -}}
  {{- /* A list is empty only if Helm has no connection to Kubernetes, as under `helm template`. Otherwise it has at least a kind. */ -}}
  {{- else if and .Release.IsInstall (lookup "v1" "Service" .Release.Namespace "") -}}
    generated
  {{- else -}}
    {{- fail "the chart cannot see whether nodes already run without certificates, and nodes with and without them refuse each other: set clusterTLS=generated for a new release, or clusterTLS=insecure for one that has run without certificates (docs/operate/kubernetes.md#tls-between-the-pods)" -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The volume with tls.crt, tls.key and ca.crt, if any. Takes a list of the root, the component and the role's values. */}}
{{- define "ursula.tlsVolume" -}}
{{- $mode := include "ursula.tlsMode" (first .) -}}
{{- if eq $mode "own" -}}
- { name: tls, secret: { secretName: {{ quote (last .).tlsSecret }} } }
{{- else if eq $mode "generated" -}}
{{- $owner := ternary "edge" "node" (hasPrefix "edge" (index . 1)) -}}
- name: tls
  secret:
    secretName: {{ include "ursula.generatedSecret" (first .) }}
    items: [{ key: {{ $owner }}.crt, path: tls.crt }, { key: {{ $owner }}.key, path: tls.key }, { key: ca.crt, path: ca.crt }]
{{- end -}}
{{- end -}}
