{{- /*
Before a new image replaces any pod, a Job for each role has it check the role's settings and files. A failure ends the upgrade.
*/ -}}
{{- $name := include "ursula.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and .Release.IsUpgrade $set (not (.Values.recovery).from) }}
{{- if ne (first $set.spec.template.spec.containers).image .Values.image }}
{{- $roles := dict "node" .Values.nodes }}
{{- if .Values.edges.count }}{{ $_ := set $roles "edge" .Values.edges }}{{ end }}
{{- range $component, $role := $roles }}
{{- $check := printf "%s-check" $component }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $check }}
  labels: {{- include "ursula.selector" (list $ $check) | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "ursula.selector" (list $ $check) | nindent 8 }}
      annotations: {{ toJson $role.podAnnotations }}
    spec:
      {{- include "ursula.pod" (list $ $check $role) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: ursula
          {{- include "ursula.container" (list $ $component (dict "resources" (include "ursula.hookResources" $ | fromJson))) | nindent 10 }}
          volumeMounts: {{- include "ursula.mounts" $ | nindent 12 }}
          {{- if eq $component "node" }}
          env:
            - { name: POD_NAME, value: {{ $name }}-0 }
            {{- include "ursula.nodeEnv" $ | nindent 12 }}
          {{- end }}
          args:
            - config
            - check
            - {{ ternary "serve" "edge" (eq $component "node") }}
            {{- include (printf "ursula.%sFlags" $component) $ | nindent 12 }}
{{- end }}
{{- end }}
{{- end }}
