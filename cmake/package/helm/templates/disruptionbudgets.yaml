{{- if and .Values.podDisruptionBudget.enabled (eq .Values.architecture "sentinel") }}
{{- range $role, $_ := include "basalt.roles" . | fromYaml }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "basalt.name" $ }}-{{ $role }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "basalt.labels" (list $ $role) | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "basalt.selector" (list $ $role) | nindent 6 }}
{{- end }}
{{- end }}
