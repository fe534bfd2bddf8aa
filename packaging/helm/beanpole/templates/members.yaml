{{- $name := include "beanpole.name" . }}
{{- $labels := include "beanpole.labels" (list . "member") }}
{{- $member := .Values.member }}
{{- $address := printf "$(POD).%s" (include "beanpole.domain" .) }}
{{- if and .Values.restore.claim .Release.IsUpgrade }}
{{- fail "restore.claim is only for an installation. To finish a restore, upgrade with --set restore.claim=" }}
{{- end }}
{{- if gt (int $member.leaveWaitSeconds) (int $member.stopWaitSeconds) }}
{{- fail "member.leaveWaitSeconds is a part of member.stopWaitSeconds, and cannot be longer" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "beanpole.metadata" (list . "member" "-members") | nindent 2 }}
spec:
  clusterIP: None
  # Members find each other before they are ready, and while they wait to stop.
  publishNotReadyAddresses: true
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - {name: members, port: 11390}
    - {name: tls, port: 11301}
    - {name: metrics, port: 11380}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "beanpole.metadata" (list . "member" "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "beanpole.metadata" (list . "member" "-members") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- $labels | nindent 6 }}
  ingress:
    # These ports authenticate every connection.
    - ports: [{port: members}, {port: tls}]
    - ports: [{port: metrics}]
      from: {{ toJson .Values.monitoring.from }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "beanpole.metadata" (list . "member" "") | nindent 2 }}
spec:
  # A restore mounts the backups, which may be attachable to only one node.
  replicas: {{ if .Values.restore.claim }}1{{ else }}{{ .Values.replicas }}{{ end }}
  serviceName: {{ $name }}-members
  # A cluster forms only when all peers run. Kubernetes can then stop a pod while another is down, hence --stop-wait.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
      annotations: {{ toJson $member.podAnnotations }}
    spec:
      {{- include "beanpole.pod" . | nindent 6 }}
      {{- include "beanpole.placement" $member | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $member.stopWaitSeconds 30 }}
      {{- if $member.requireOwnNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- $labels | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- $labels | nindent 14 }}
      {{- if .Values.restore.claim }}
      initContainers:
        - name: restore
          {{- include "beanpole.container" . | nindent 10 }}
          args:
            - restore
            - --no-start
            - --address={{ $address }}
            - --port=11300
            - {{ printf "--from=/backups/%s" .Values.restore.backup | quote }}
            {{- if not .Values.restore.backup }}
            - --newest
            {{- end }}
            {{- if .Values.restore.recoveryKeySecret }}
            - --recovery-key=/etc/recovery/recovery-key
            {{- end }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          resources: {{ toJson $member.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/beanpole}
            - {name: backups, mountPath: /backups, readOnly: true}
            {{- if .Values.restore.recoveryKeySecret }}
            - {name: recovery, mountPath: /etc/recovery, readOnly: true}
            {{- end }}
      {{- end }}
      containers:
        - name: beanpole
          {{- include "beanpole.container" . | nindent 10 }}
          args:
            - member
            - --declaration=/etc/beanpole/cluster.toml
            - --address={{ $address }}
            - --stop-wait={{ int $member.stopWaitSeconds }}s
            - --leave-wait={{ int $member.leaveWaitSeconds }}s
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: BEANPOLE_METRICS, value: "{{ .Values.listenHost }}:11380"}
            {{- if or .Values.monitoring.metrics .Values.monitoring.podMonitor }}
            - {name: BEANPOLE_METRICS_PLAINTEXT, value: "true"}
            {{- end }}
            {{- range $key, $value := $member.settings }}
            {{- if not (kindIs "invalid" $value) }}
            - {name: BEANPOLE_{{ $key | replace "." "_" | upper }}, value: {{ include "beanpole.text" $value }}}
            {{- end }}
            {{- end }}
          ports:
            - {name: members, containerPort: 11390}
            - {name: tls, containerPort: 11301}
            - {name: metrics, containerPort: 11380}
          # A recovery rewrites the data before this port opens.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            failureThreshold: 3600
          # A member without a quorum is alive but not ready: a restart would not help it.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson $member.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/beanpole}
            - {name: declaration, mountPath: /etc/beanpole, readOnly: true}
      volumes:
        # One volume, so that a new client and its secret arrive together.
        - name: declaration
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: {{ $name }}}
              - secret: {name: {{ include "beanpole.secret" . }}}
        {{- if .Values.restore.claim }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ .Values.restore.claim | quote }}, readOnly: true}
        {{- with .Values.restore.recoveryKeySecret }}
        - name: recovery
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $member.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ $member.storage.size }}}
