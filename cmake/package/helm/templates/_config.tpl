{{/* The files of a role's pods, as JSON. The scripts add passwords, host names and roles to the configuration. */}}
{{- define "basalt.files" -}}
{{- $ := first . -}}
{{- $role := last . -}}
{{- if regexMatch "(?im)^\\s*(requirepass|masterauth|primaryauth|tls-(client-)?key-file-pass|user\\s.*\\s>|sentinel\\s+(auth|sentinel)-pass)" (get $.Values $role).config -}}
{{- fail (print $role ".config is visible to all who may list pods: put lines with passwords into the key " $role ".conf of auth.existingSecret") -}}
{{- end -}}
{{- $files := dict "basalt.conf" (print (include "basalt.config" .) "\n") "settings.sh" (print (include "basalt.settings" .) "\n") -}}
{{- range $path, $_ := $.Files.Glob (printf "scripts/{common,cli,check-config,start-%s}.sh" $role) -}}
{{- $_ := set $files (base $path) ($.Files.Get $path) -}}
{{- end -}}
{{ toJson $files }}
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
{{- with include "basalt.resource" (list $.Values.server "cpu") }}
shards {{ . }}
{{- end }}
{{- if $.Values.server.maxmemory }}
maxmemory {{ $.Values.server.maxmemory }}
{{- else }}
{{- with include "basalt.resource" (list $.Values.server "memory") }}
maxmemory {{ div (mul . 3) 4 }}
{{- end }}
{{- end }}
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
{{- else }}
sentinels=
{{- end }}
{{- end }}
