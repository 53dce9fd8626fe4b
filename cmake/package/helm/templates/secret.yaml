{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "basalt.secret" .) | dig "data" "password" "" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "basalt.secret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "basalt.labels" (list . "server") | nindent 4 }}
data:
  password: {{ coalesce (b64enc .Values.auth.password) $installed (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
