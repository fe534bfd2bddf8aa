{{- $name := include "beanpole.name" . }}
# Members read this while they run, so a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "beanpole.metadata" (list . "member" "") | nindent 2 }}
data:
  cluster.toml: |
    peers = [
    {{- range until (int .Values.replicas) }}
      "{{ $name }}-{{ . }}.{{ include "beanpole.domain" $ }}",
    {{- end }}
    ]
    secret_file = "members"
    form = {{ include "beanpole.form" . }}
    {{- with .Values.recover }}
    recover = {{ toJson . }}
    {{- end }}
    {{- if .Values.agent.enabled }}
    [agents.agent]
    secret_file = "agent"
    allow = {{ toJson .Values.agent.allow }}
    {{- end }}
    {{- range $sidecar, $allow := .Values.sidecars }}
    {{- if $allow }}
    [agents.sidecar-{{ $sidecar }}]
    secret_file = "sidecar-{{ $sidecar }}"
    allow = {{ toJson $allow }}
    {{- end }}
    {{- end }}
    {{- if .Values.backup.enabled }}
    [operators.backup]
    secret_file = "backup"
    allow = ["backup"]
    {{- end }}
    {{- range $pattern, $rules := .Values.tubes }}
    [tubes.{{ toJson $pattern }}]
    {{- range $key, $value := $rules }}
    {{- if not (kindIs "invalid" $value) }}
    {{ toJson $key }} = {{ include "beanpole.text" $value }}
    {{- end }}
    {{- end }}
    {{- end }}
{{- if not .Values.existingSecret }}
{{- $known := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "beanpole.metadata" (list . "member" "") | nindent 2 }}
  annotations:
    # A restore installs the release again, and other namespaces may have copies of its keys.
    helm.sh/resource-policy: keep
data:
  {{- range include "beanpole.secretKeys" . | splitList " " }}
  {{ . }}: {{ get $known . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
