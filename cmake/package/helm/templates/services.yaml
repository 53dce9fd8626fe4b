{{- $roles := include "basalt.roles" . | fromYaml }}
{{- range $role, $set := $roles }}
---
# Gives each pod a host name, which it needs before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "basalt.name" $ }}-{{ $role }}-pods
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "basalt.labels" (list $ $role) | nindent 4 }}
    basalt/metrics: "true"
spec:
  clusterIP: None
  # Some nodes become ready only after they have reached each other.
  publishNotReadyAddresses: true
  selector: {{- include "basalt.selector" (list $ $role) | nindent 4 }}
  ports:
    - {name: redis, port: {{ $set.port }}, targetPort: redis}
    - {name: metrics, port: 9121, targetPort: metrics}
{{- end }}
{{- $role := ternary "sentinel" "server" (hasKey $roles "sentinel") }}
---
# Where clients start: at the only server, or at a sentinel.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "basalt.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "basalt.labels" (list . $role) | nindent 4 }}
spec:
  selector: {{- include "basalt.selector" (list . $role) | nindent 4 }}
  ports:
    - {name: redis, port: {{ (get $roles $role).port }}, targetPort: redis}
