{{/* A role is "server" or "sentinel". Templates that describe one take (list $ ROLE). */}}

{{/* The prefix of all names. A StatefulSet's name may have 52 characters, and a Service's must start with a letter. */}}
{{- define "basalt.name" -}}
{{- $name := .Release.Name | replace "." "-" -}}
{{- if not (regexMatch "^[a-z]" $name) }}{{ $name = print "basalt-" $name }}{{ end -}}
{{- if not (contains "basalt" $name) }}{{ $name = print $name "-basalt" }}{{ end -}}
{{- if gt (len $name) 43 }}{{ $name = print (trunc 36 $name) "-" (sha256sum $name | trunc 6) }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* Each role's port and number of pods, as YAML. */}}
{{- define "basalt.roles" -}}
{{- if eq .Values.architecture "sentinel" -}}
server: {port: 6379, count: {{ add1 .Values.replicas }}}
sentinel: {port: 26379, count: {{ .Values.sentinel.count }}}
{{- else -}}
server: {port: 6379, count: 1}
{{- end -}}
{{- end }}

{{/* Followed by a dot, a pod's name and this form its host name. */}}
{{- define "basalt.domain" -}}
{{- $ := first . -}}
{{ include "basalt.name" $ }}-{{ last . }}-pods.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}

{{- define "basalt.selector" -}}
app.kubernetes.io/name: basalt
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "basalt.labels" -}}
{{ include "basalt.selector" . }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{- define "basalt.secret" -}}
{{ .Values.auth.existingSecret | default (include "basalt.name" .) }}
{{- end }}

{{- define "basalt.maxmemory" -}}
{{- $unit := get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (regexFind "[A-Z]i" .memory) -}}
{{ .maxmemory | default (printf "%dmb" (div (mul (regexFind "[0-9]+" .memory | atoi) $unit 3) 4)) }}
{{- end }}
