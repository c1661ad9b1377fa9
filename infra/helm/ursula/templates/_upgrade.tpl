{{/* These templates read the running release. With `helm template`, lookup finds nothing, and they do nothing. */}}

{{/*
Refuses a rolling update of the nodes that could cost the quorum. With podManagementPolicy Parallel, the controller deletes the
last pod whatever the state of the others, and it ignores the disruption budget. The startup probe holds back the later steps.
Takes a list of the root and the checksum of the new pod template.
*/}}
{{- define "ursula.checkUpgrade" -}}
{{- $root := first . }}{{ $nodes := $root.Values.nodes }}{{ $name := include "ursula.name" $root -}}
{{- $set := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name -}}
{{- $unchanged := and (eq (dig "metadata" "annotations" "checksum/pod-template" "" $set) (last .))
    (eq (dig "spec" "updateStrategy" "type" "" $set) "RollingUpdate")
    (eq (dig "spec" "template" "spec" "containers" (list dict) $set | first | dig "image" "") $root.Values.image) -}}
{{- if and $root.Release.IsUpgrade (not $set) -}}
  {{- with lookup "batch/v1" "Job" $root.Release.Namespace (printf "%s-recovery" $name) }}{{ if not (dig "status" "succeeded" 0 .) -}}
    {{- fail (printf "the Job %s-recovery has not succeeded: read its log. To repeat it, or to start the nodes without it, delete it first" $name) -}}
  {{- end }}{{ end -}}
{{- end -}}
{{- if and $root.Release.IsUpgrade (ne $nodes.updateStrategy "OnDelete") (not $unchanged) -}}
  {{- $count := min $nodes.count (dig "spec" "replicas" $nodes.count $set) | int -}}
  {{- $serving := false }}{{ $down := list -}}
  {{- range $i := until $count -}}
    {{- $podName := printf "%s-%d" $name $i }}{{ $pod := lookup "v1" "Pod" $root.Release.Namespace $podName -}}
    {{- if include "ursula.podReady" $pod -}}
      {{- $serving = true }}
      {{- if ne (include "ursula.tlsModeOfPod" (list $root $pod.spec)) (include "ursula.tlsMode" $root) -}}
        {{- fail "nodes with and without TLS, or with different CAs, cannot form a quorum, so a rolling update cannot switch: upgrade with nodes.updateStrategy=OnDelete, and delete all node pods together (docs/operate/kubernetes.md)" -}}
      {{- end -}}
    {{- else if lt (add1 $i) $count -}}{{/* the last pod is updated first, so it may be down */}}
      {{- $down = append $down $podName -}}
    {{- end -}}
  {{- end -}}
  {{- range $i := untilStep $count (dig "spec" "replicas" 0 $set | int) 1 -}}{{/* these pods are deleted at the same time as the last one */}}
    {{- if include "ursula.podReady" (lookup "v1" "Pod" $root.Release.Namespace (printf "%s-%d" $name $i)) -}}
      {{- fail (printf "%s-%d is still ready: remove it with `ursula ctl cluster remove`, and wait until it is not ready before you lower nodes.count" $name $i) -}}
    {{- end -}}
  {{- end -}}
  {{- if and $serving $down -}}
    {{- fail (printf "not ready: %s. A rolling update would stop another node, which can cost the quorum. Wait, or if this upgrade is the fix, set nodes.updateStrategy=OnDelete and delete the pods that are not ready (docs/operate/kubernetes.md)" (join ", " $down)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if a pod exists, is ready, and is not being deleted. */}}
{{- define "ursula.podReady" -}}
{{- if not (dig "metadata" "deletionTimestamp" "" .) -}}
{{- range dig "status" "conditions" list . }}{{ if and (eq .type "Ready") (eq .status "True") }}true{{ end }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if edges are turned on while the Service leads to nodes, and none is ready to take their place. */}}
{{- define "ursula.edgesStarting" -}}
{{- if and .Release.IsUpgrade .Values.edges.count -}}
{{- $name := include "ursula.name" . }}{{ $service := lookup "v1" "Service" .Release.Namespace $name -}}
{{- if and $service (ne (dig "spec" "selector" "app.kubernetes.io/component" "" $service) "edge") -}}
{{- if not (lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-edge" $name) | dig "status" "readyReplicas" 0) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
