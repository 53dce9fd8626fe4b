{{/* The files of a role's ConfigMap. The scripts add passwords, host names and roles to the configuration. */}}
{{- define "basalt.files" -}}
{{- $ := first . -}}
{{- $role := last . -}}
{{- if regexMatch "(?im)^\\s*(requirepass|masterauth|primaryauth|tls-(client-)?key-file-pass|user\\s.*\\s>|sentinel\\s+(auth|sentinel)-pass)" (get $.Values $role).config -}}
{{- fail (print $role ".config is stored in a ConfigMap: put lines with passwords into the key " $role ".conf of auth.existingSecret") -}}
{{- end -}}
basalt.conf: |
  {{- include "basalt.config" . | nindent 2 }}
settings.sh: |
  {{- include "basalt.settings" . | nindent 2 }}
{{ ($.Files.Glob "scripts/*.sh").AsConfig }}
{{- end }}

{{- define "basalt.config" -}}
{{- $ := first . -}}
{{- $role := last . -}}
{{- $port := (get (include "basalt.roles" $ | fromYaml) $role).port -}}
dir /data
protected-mode no
metrics-port 9121
{{- if $.Values.tls.enabled }}
port 0
tls-port {{ $port }}
tls-cert-file /run/tls/tls.crt
tls-key-file /run/tls/tls.key
tls-ca-cert-file /run/tls/ca.crt
tls-auth-clients {{ ternary "yes" "no" $.Values.tls.authClients }}
tls-auto-reload-interval 60
tls-replication yes
{{- else }}
port {{ $port }}
{{- end }}
{{- if eq $role "server" }}
shards {{ $.Values.server.cpus }}
maxmemory {{ include "basalt.maxmemory" $.Values.server }}
save ""
appendonly {{ ternary "yes" "no" $.Values.persistence.enabled }}
rdb-del-sync-files yes
{{- else }}
{{- with $.Values.sentinel }}
sentinel resolve-hostnames yes
sentinel announce-hostnames yes
sentinel down-after-milliseconds {{ .primaryName }} {{ int .downAfterMilliseconds }}
sentinel failover-timeout {{ .primaryName }} {{ int .failoverTimeoutMilliseconds }}
{{- end }}
{{- end }}
{{ (get $.Values $role).config }}
{{- end }}

{{/* Shell variables; scripts/common.sh describes them. */}}
{{- define "basalt.settings" -}}
{{- $ := first . -}}
role={{ last . }}
domain={{ include "basalt.domain" . }}
has_password={{ $.Values.auth.enabled }}
is_persistent={{ $.Values.persistence.enabled }}
cli_options="{{ if $.Values.tls.enabled }}--tls --cacert /run/tls/ca.crt --cert /run/tls/tls.crt --key /run/tls/tls.key{{ end }}"
{{- if eq $.Values.architecture "sentinel" }}
{{- range $role, $set := include "basalt.roles" $ | fromYaml }}
{{ $role }}s="{{ range until (int $set.count) }}{{ include "basalt.name" $ }}-{{ $role }}-{{ . }}.{{ include "basalt.domain" (list $ $role) }} {{ end }}"
{{- end }}
{{- with $.Values.sentinel }}
group={{ .primaryName }}
majority={{ div .count 2 | add1 }}
failover_seconds={{ div (add .downAfterMilliseconds (mul 3 .failoverTimeoutMilliseconds)) 1000 }}
{{- end }}
handover_seconds={{ div $.Values.server.terminationGracePeriodSeconds 2 }}
{{- else }}
sentinels=
{{- end }}
{{- end }}
