{{- if .Values.configCheck.enabled }}
{{- /* The check must not use the server's volume, or the chart's own Secret, which this upgrade may be the first to create.
It does not run before an installation, where a parent chart may not have created the Secrets yet. */}}
{{- $values := deepCopy .Values }}
{{- $_ := set $values.persistence "enabled" false }}
{{- $_ := set $values.auth "enabled" (and .Values.auth.enabled (ne .Values.auth.existingSecret "")) }}
{{- $chart := dict "Values" $values "Release" .Release "Chart" .Chart "Files" .Files }}
{{- range $role, $_ := include "basalt.roles" . | fromYaml }}
{{- $this := list $chart $role }}
{{- $own := get $values $role }}
---
# Tries the new image with the new configuration. If that fails, Helm stops before it has changed anything.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "basalt.name" $ }}-check-{{ $role }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- merge (include "basalt.labels" (list $ "check") | fromYaml) $own.podLabels | toYaml | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    {{- include "basalt.annotations" $this | nindent 4 }}
spec:
  restartPolicy: Never
  {{- include "basalt.pod" $this | nindent 2 }}
  {{- with $own.affinity.nodeAffinity }}
  affinity: {nodeAffinity: {{ toJson . }}}
  {{- end }}
  containers:
    - name: check
      command: [sh, /run/chart/check-config.sh]
      {{- include "basalt.container" $this | nindent 6 }}
      # The check compares the configuration with the limits, but it needs no room for data.
      resources: {requests: {cpu: 10m, memory: 16Mi}, limits: {{ ($own.resources).limits | default dict | toJson }}}
{{- end }}
{{- end }}
