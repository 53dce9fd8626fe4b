{{- $roles := include "basalt.roles" . | fromYaml }}
{{- range $role, $set := $roles }}
{{- $this := list $ $role }}
{{- $name := print (include "basalt.name" $) "-" $role }}
{{- $values := get $.Values $role }}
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
      annotations: {{- merge (dict "checksum/config" (include "basalt.files" $this | sha256sum)) $values.podAnnotations | toYaml | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
      securityContext: {{ toJson $.Values.podSecurityContext }}
      {{- range $key, $value := pick $values "nodeSelector" "tolerations" "priorityClassName" "affinity" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- if not $values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "basalt.selector" $this | nindent 20 }}
      {{- end }}
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: {{ $role }}
          image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [sh, /run/chart/start-{{ $role }}.sh]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          securityContext: {{ toJson $.Values.securityContext }}
          ports:
            - {name: redis, containerPort: {{ $set.port }}}
            - {name: metrics, containerPort: 9121}
          resources:
            requests: {cpu: {{ quote $values.cpus }}, memory: {{ $values.memory }}}
            limits: {cpu: {{ quote $values.cpus }}, memory: {{ $values.memory }}}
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
          {{- if and (eq $role "server") (hasKey $roles "sentinel") }}
          lifecycle:
            preStop:
              exec:
                command: [sh, /run/chart/hand-over.sh]
          {{- end }}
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
      volumes:
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: chart
          configMap: {name: {{ $name }}}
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
        {{- else }}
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
