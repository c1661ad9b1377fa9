{{- /*
A Job creates the certificates, because a template would generate others at each rendering, and store their keys with the release.
The Job only ever creates the Secret, so it changes nothing if that exists. Helm does not own the Secret, and never deletes it.
*/ -}}
{{- $secret := include "ursula.generatedSecret" . }}
{{- if and (eq (include "ursula.tlsMode" .) "generated") (not (lookup "v1" "Secret" .Release.Namespace $secret)) }}
{{- if and (eq (include "ursula.installedTLSMode" .) "generated") (ne .Values.nodes.updateStrategy "OnDelete") }}
{{- fail (printf "the Secret %s is gone, and running nodes would refuse new certificates: restore it, or follow docs/operate/kubernetes.md#turn-on-tls" $secret) }}
{{- end }}
{{- $name := printf "%s-certs" (include "ursula.name" .) }}
{{- $labels := include "ursula.selector" (list . "certificates") }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $first := merge (dict "helm.sh/hook-weight" "-2") $hook | toJson }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{ $first }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{ $first }}
rules:
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{ $first }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "-1" "helm.sh/hook-output-log-policy" "hook-failed") $hook | toJson }}
spec:
  backoffLimit: 3
  ttlSecondsAfterFinished: 600 # for tools that ignore hooks: a Job's image cannot change
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      {{- include "ursula.anyPod" (list . .Values.nodes) | nindent 6 }}
      containers:
        - name: ursula
          {{- include "ursula.anyContainer" . | nindent 10 }}
          resources: {{ include "ursula.hookResources" . }}
          args: [chart-certificates, {{ $secret }}, /var/run/secrets/kubernetes.io/serviceaccount]
{{- end }}
