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

{{/* A Kubernetes quantity, such as 500m or 1.5Gi, rounded up to an integer. */}}
{{- define "basalt.quantity" -}}
{{- $units := dict "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := regexFind "[A-Za-z]+$" (toString .) -}}
{{ mulf (toString . | trimSuffix $unit | float64) (get $units $unit | default 1) | ceil | int64 }}
{{- end }}

{{/* Takes (list VALUES NAME). The limit of a resource, or else its request, as an integer. Empty if there is neither. */}}
{{- define "basalt.resource" -}}
{{- $resources := (first .).resources | default dict -}}
{{- with get ($resources.limits | default dict) (last .) | default (get ($resources.requests | default dict) (last .)) -}}
{{ include "basalt.quantity" . }}
{{- end -}}
{{- end }}

{{/* Kubernetes refuses to change the volume claims of a StatefulSet, but only after Helm has applied the other objects. */}}
{{- define "basalt.refuseVolumeChange" -}}
{{- $ := first . -}}
{{- $role := last . -}}
{{- $name := print (include "basalt.name" $) "-" $role -}}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $name -}}
{{- $claim := .spec.volumeClaimTemplates | default list | first -}}
{{- $changed := "" -}}
{{- if ne (not $claim) (not $.Values.persistence.enabled) -}}
{{- $changed = "persistence.enabled" -}}
{{- else if $claim -}}
{{- if ne ($claim.spec.storageClassName | default "") $.Values.persistence.storageClass -}}
{{- $changed = "persistence.storageClass" -}}
{{- else if ne (include "basalt.quantity" $claim.spec.resources.requests.storage) (include "basalt.quantity" (get $.Values $role).storage) -}}
{{- $changed = print $role ".storage" -}}
{{- end -}}
{{- end -}}
{{- if $changed -}}
{{- fail (printf "%s cannot change while the StatefulSet %s exists. Nothing was changed. See \"Changing the volumes\" in docs/guides/INSTALLING.md." $changed $name) -}}
{{- end -}}
{{- end -}}
{{- end }}
