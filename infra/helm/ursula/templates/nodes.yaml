{{- $name := include "ursula.name" . }}
{{- if and (gt (int .Values.nodes.count) 5) (not (hasPrefix "s3://" (toString (.Values.nodes.settings.cold | default .Values.settings.cold)))) }}
{{- fail "more than five nodes need settings.cold in S3" }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "ursula.selector" (list . "node") | nindent 4 }}
spec:
  replicas: {{ .Values.nodes.count }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel # no node is ready before all initial members run
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "ursula.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ursula.selector" (list . "node") | nindent 8 }}
      annotations: {{ toJson .Values.nodes.podAnnotations }}
    spec:
      {{- include "ursula.pod" (list . "node" .Values.nodes) | nindent 6 }}
      {{- if .Values.nodes.separateHosts }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "ursula.selector" (list . "node") | nindent 18 }}
      {{- end }}
      containers:
        - name: ursula
          {{- include "ursula.container" (list . .Values.nodes) | nindent 10 }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: URSULA_ZONE # empty, which counts as unset, where Kubernetes does not copy the host's label
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
          args:
            - serve
            - --data=/var/lib/ursula/data
            - --node-id=$(POD_NAME)
            - --cluster-listen=:5437
            - --peers={{ include "ursula.addresses" (list . true) }}
            - --groups={{ .Values.nodes.groups }}
            {{- include "ursula.flags" (list . .Values.nodes) | nindent 12 }}
          ports:
            - { name: streams, containerPort: 4437 }
            - { name: admin, containerPort: 4438 }
            - { name: cluster, containerPort: 5437 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.nodes.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.nodes.storage.size }}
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
