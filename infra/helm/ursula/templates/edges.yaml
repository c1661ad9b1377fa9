{{- if .Values.edges.count }}
{{- $name := include "ursula.name" . }}
{{- if ne (empty .Values.nodes.tlsSecret) (empty .Values.edges.tlsSecret) }}{{ fail "set both nodes.tlsSecret and edges.tlsSecret, or neither" }}{{ end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-edge
  labels: {{- include "ursula.selector" (list . "edge") | nindent 4 }}
spec:
  replicas: {{ .Values.edges.count }}
  selector:
    matchLabels: {{- include "ursula.selector" (list . "edge") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ursula.selector" (list . "edge") | nindent 8 }}
      annotations: {{ toJson .Values.edges.podAnnotations }}
    spec:
      {{- include "ursula.pod" (list . "edge" .Values.edges) | nindent 6 }}
      containers:
        - name: ursula
          {{- include "ursula.server" (list . "edge" .Values.edges) | nindent 10 }}
          env:
            - { name: URSULA_DATA, value: "" } # the image sets it for nodes
          args:
            - edge
            {{- include "ursula.edgeFlags" . | nindent 12 }}
          ports:
            - { name: streams, containerPort: 4437 }
            - { name: admin, containerPort: 4438 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-edge
  labels: {{- include "ursula.selector" (list . "edge") | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ursula.selector" (list . "edge") | nindent 6 }}
{{- end }}
