{{- range $role, $_ := include "basalt.roles" . | fromYaml }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "basalt.name" $ }}-{{ $role }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "basalt.labels" (list $ $role) | nindent 4 }}
data: {{- include "basalt.files" (list $ $role) | nindent 2 }}
{{- end }}
