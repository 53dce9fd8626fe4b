{{- /* Sentinels have a StatefulSet of their own, so that a server's restart takes no vote away. Nodes are known by host
name, because a pod's address changes. A pod needs no preStop hook, because a primary hands over on SIGTERM.
The configuration and the scripts are annotations, so `kubectl describe pod` prints them. With a ConfigMap for each
revision, Helm would delete the old one while pods still need it. */}}
{{- $roles := include "basalt.roles" . | fromYaml }}
{{- range $role, $set := $roles }}
{{- $this := list $ $role }}
{{- $name := print (include "basalt.name" $) "-" $role }}
{{- $values := get $.Values $role }}
{{- include "basalt.refuseVolumeChange" $this }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "basalt.labels" $this | nindent 4 }}
spec:
  replicas: {{ $set.count }}
  serviceName: {{ $name }}-pods
  # Any pod may be the primary that the others wait for. Updates still replace one at a time.
  podManagementPolicy: Parallel
  # Sentinels look for new replicas every 10 seconds.
  minReadySeconds: {{ ternary 15 0 (hasKey $roles "sentinel") }}
  selector:
    matchLabels: {{- include "basalt.selector" $this | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "basalt.labels" $this | fromYaml) $values.podLabels | toYaml | nindent 8 }}
      annotations: {{- include "basalt.annotations" $this | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
      {{- include "basalt.pod" $this | nindent 6 }}
      {{- if $values.affinity }}
      affinity: {{ toJson $values.affinity }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "basalt.selector" $this | nindent 20 }}
      {{- end }}
      containers:
        - name: {{ $role }}
          command: [sh, /run/chart/start-{{ $role }}.sh]
          {{- include "basalt.container" $this | nindent 10 }}
          ports:
            - {name: redis, containerPort: {{ $set.port }}}
            - {name: metrics, containerPort: 9121}
          resources: {{ $values.resources | default dict | toJson }}
          # Covers the script's wait for its role. /healthz answers while the data is loading, however long that takes.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: {{ div (add $.Values.sentinel.downAfterMilliseconds (mul 3 $.Values.sentinel.failoverTimeoutMilliseconds)) 2000 | add 300 }}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
  {{- if $.Values.persistence.enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $values.storage }}}
  {{- end }}
{{- end }}
