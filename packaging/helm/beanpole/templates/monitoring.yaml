{{- $monitoring := .Values.monitoring }}
{{- $job := printf "%s/%s" .Release.Namespace (include "beanpole.name" .) }}
{{- if $monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "beanpole.metadata" (list . "member" "") | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "beanpole.labels" (list . "member") | nindent 6 }}
  # The rules and the dashboard expect the suffix -tubes. A member keeps its name, but not its IP address.
  podMetricsEndpoints:
    {{- range $suffix, $path := dict "" "/metrics" "-tubes" "/metrics/tubes" }}
    - port: metrics
      path: {{ $path }}
      interval: 15s
      relabelings:
        - {targetLabel: job, replacement: "{{ $job }}{{ $suffix }}"}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- end }}
{{- if .Values.agent.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "beanpole.metadata" (list . "agent" "-agent") | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "beanpole.labels" (list . "agent") | nindent 6 }}
  podMetricsEndpoints:
    - {port: metrics, interval: 15s}
{{- end }}
{{- end }}
{{- if $monitoring.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "beanpole.metadata" (list . "member" "") | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "files/rules.yml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "beanpole.metadata" (list . "member" "-dashboard") | nindent 2 }}
    grafana_dashboard: "1"
data:
  beanpole.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
