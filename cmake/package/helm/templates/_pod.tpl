{{/* What the pods of the StatefulSets and of the configuration check have in common. */}}

{{/* The files of /run/chart. They are part of the pod, so they change only together with its image, limits and volumes. */}}
{{- define "basalt.annotations" -}}
{{- $annotations := dict -}}
{{- range $name, $text := include "basalt.files" . | fromJson }}{{ $_ := set $annotations (print "basalt/" $name) $text }}{{ end -}}
{{ merge $annotations (get (first .).Values (last .)).podAnnotations | toYaml }}
{{- end }}

{{- define "basalt.pod" -}}
{{- $ := first . -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson $.Values.podSecurityContext }}
{{- range $key, $value := pick (get $.Values (last .)) "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
volumes:
  - name: run
    emptyDir: {medium: Memory, sizeLimit: 16Mi}
  - name: chart
    downwardAPI:
      items:
        {{- range $name, $_ := include "basalt.files" . | fromJson }}
        - {path: {{ $name }}, fieldRef: {fieldPath: "metadata.annotations['basalt/{{ $name }}']"}}
        {{- end }}
  {{- if $.Values.auth.enabled }}
  - name: auth
    secret: {secretName: {{ include "basalt.secret" $ | quote }}, defaultMode: 288}  # 0440
  {{- end }}
  {{- if $.Values.tls.enabled }}
  - name: tls
    secret: {secretName: {{ required "tls.enabled needs tls.existingSecret" $.Values.tls.existingSecret | quote }}, defaultMode: 288}
  {{- end }}
  {{- if not $.Values.persistence.enabled }}
  - name: data
    emptyDir: {}
  {{- end }}
{{- end }}

{{- define "basalt.container" -}}
{{- $ := first . -}}
image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
imagePullPolicy: {{ $.Values.image.pullPolicy }}
env:
  - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
securityContext: {{ toJson $.Values.securityContext }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: run, mountPath: /run/basalt}
  - {name: chart, mountPath: /run/chart, readOnly: true}
  {{- if $.Values.auth.enabled }}
  - {name: auth, mountPath: /run/auth, readOnly: true}
  {{- end }}
  {{- if $.Values.tls.enabled }}
  - {name: tls, mountPath: /run/tls, readOnly: true}
  {{- end }}
{{- end }}
