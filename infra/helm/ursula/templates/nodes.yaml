{{- define "ursula.nodeTemplate" -}}
metadata:
  labels: {{- include "ursula.selector" (list . "node") | nindent 4 }}
  annotations: {{ toJson .Values.nodes.podAnnotations }}
spec:
  {{- include "ursula.pod" (list . "node" .Values.nodes) | nindent 2 }}
  {{- if .Values.nodes.separateHosts }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "ursula.selector" (list . "node") | nindent 14 }}
  {{- end }}
  containers:
    - name: ursula
      {{- include "ursula.server" (list . "node" .Values.nodes) | nindent 6 }}
      # The StatefulSet controller updates the next pod once this one is ready, even if a third one is down.
      startupProbe:
        httpGet: { path: "/readyz?rollout", port: admin }
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 1000000000 # a restart would not help
      env:
        - name: POD_NAME
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - name: URSULA_ZONE # empty, which counts as unset, where Kubernetes does not copy the host's label
          valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
        {{- include "ursula.nodeEnv" . | nindent 8 }}
      args:
        - serve
        - --data=/var/lib/ursula/data
        {{- include "ursula.nodeFlags" . | nindent 8 }}
      ports:
        - { name: streams, containerPort: 4437 }
        - { name: admin, containerPort: 4438 }
        - { name: cluster, containerPort: 5437 }
{{- end }}

{{- $name := include "ursula.name" . }}
{{- if and (gt (int .Values.nodes.count) 5) (not (hasPrefix "s3://" (toString (.Values.nodes.settings.cold | default .Values.settings.cold)))) }}
{{- fail "more than five nodes need settings.cold in S3" }}
{{- end }}
{{- if not (.Values.recovery).from }}
{{- $template := include "ursula.nodeTemplate" . }}
{{- $checksum := $template | fromYaml | toJson | sha256sum }}
{{- include "ursula.checkUpgrade" (list . $checksum) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "ursula.selector" (list . "node") | nindent 4 }}
  annotations:
    checksum/pod-template: {{ quote $checksum }}
spec:
  replicas: {{ .Values.nodes.count }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel # no node is ready before all initial members run
  minReadySeconds: 10
  updateStrategy:
    {{- if eq .Values.nodes.updateStrategy "OnDelete" }}
    type: OnDelete
    {{- else }}
    type: RollingUpdate
    rollingUpdate: { partition: 0 } # the default; OnDelete needs it removed, and Helm removes only what it has set
    {{- end }}
  selector:
    matchLabels: {{- include "ursula.selector" (list . "node") | nindent 6 }}
  template: {{- $template | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: {{ include "ursula.volume" . | quote }}
      spec: {{- include "ursula.claimSpec" . | nindent 8 }}
{{- end }}
---
# Defaults, which settings and envFrom override.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "ursula.selector" (list . "node") | nindent 4 }}
  annotations:
    ursula/cluster-tls: {{ include "ursula.tlsMode" . }}
data:
  {{- /* POD.SERVICE.NAMESPACE is left out: a namespace such as dev makes it a public name, which allows DNS rebinding. */}}
  {{- $hosts := list }}
  {{- range $i := until (int .Values.nodes.count) }}
  {{- $host := printf "%s-%d.%s-nodes" $name $i $name }}
  {{- $hosts = concat $hosts (list $host (printf "%s.%s.svc" $host $.Release.Namespace)) }}
  {{- end }}
  URSULA_ADMIN_HOSTS: {{ join "," $hosts | quote }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "ursula.selector" (list . "node") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other to become ready
  selector: {{- include "ursula.selector" (list . "node") | nindent 4 }}
  ports:
    - { name: cluster, port: 5437 }
    - { name: admin, port: 4438 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "ursula.selector" (list . "node") | nindent 4 }}
spec:
  maxUnavailable: 1 # a group of three replicas tolerates one failure
  selector:
    matchLabels: {{- include "ursula.selector" (list . "node") | nindent 6 }}
