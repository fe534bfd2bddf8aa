{{- if and .Values.agent.enabled (not .Values.restore.claim) }}
{{- $labels := include "beanpole.labels" (list . "agent") }}
{{- $agent := .Values.agent }}
{{- $drainSeconds := $agent.drainSeconds | default 600 | int }}
apiVersion: v1
kind: Service
metadata:
  {{- include "beanpole.metadata" (list . "agent" "") | nindent 2 }}
spec:
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - {name: beanstalk, port: 11300}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "beanpole.metadata" (list . "agent" "-agent") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- $labels | nindent 6 }}
  ingress:
    - ports: [{port: beanstalk}]
      from: {{ toJson $agent.from }}
    {{- if or .Values.monitoring.metrics .Values.monitoring.podMonitor }}
    - ports: [{port: metrics}]
      from: {{ toJson .Values.monitoring.from }}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "beanpole.metadata" (list . "agent" "-agent") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "beanpole.metadata" (list . "agent" "-agent") | nindent 2 }}
spec:
  replicas: {{ $agent.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0}
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
      annotations: {{ toJson $agent.podAnnotations }}
    spec:
      {{- include "beanpole.pod" . | nindent 6 }}
      {{- include "beanpole.placement" $agent | nindent 6 }}
      # The preStop hook takes 5 s, and the agent needs less than 15 s after its drain.
      terminationGracePeriodSeconds: {{ add $drainSeconds 20 }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- $labels | nindent 14 }}
      containers:
        - name: agent
          {{- include "beanpole.container" . | nindent 10 }}
          args:
            - agent
            - "--listen={{ .Values.listenHost }}:11300"
            - "--metrics={{ .Values.listenHost }}:11380"
            - --peers={{ include "beanpole.firstPeers" . }}
            - --secret-file=/etc/beanpole/secret
            - --state-dir=/var/lib/beanpole/agent
            {{- with $agent.failAfter }}
            - --fail-after={{ . }}
            {{- end }}
            - --drain-timeout={{ $drainSeconds }}s
          ports:
            - {name: beanstalk, containerPort: 11300}
            - {name: metrics, containerPort: 11380}
          # New connections keep arriving until every node has learnt that this pod is stopping.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          # There is no liveness probe, because the metrics port opens only when the cluster has formed.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson $agent.resources }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/beanpole}
            - {name: secret, mountPath: /etc/beanpole, readOnly: true}
      volumes:
        {{- include "beanpole.clientVolumes" (list . "agent") | nindent 8 }}
{{- end }}
