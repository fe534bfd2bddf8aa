{{/* Short enough for the names of Jobs, which add a suffix of their own. */}}
{{- define "beanpole.name" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) }}
{{- fail "The release name becomes that of a Service: begin it with a letter, and use at most 40 letters, digits and hyphens" }}
{{- end }}
{{- (contains "beanpole" .Release.Name) | ternary .Release.Name (printf "%s-beanpole" .Release.Name) | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{/* Takes the root context and a component. */}}
{{- define "beanpole.labels" -}}
app.kubernetes.io/name: beanpole
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* Takes the root context, a component, and the suffix of the name. */}}
{{- define "beanpole.metadata" -}}
name: {{ include "beanpole.name" (index . 0) }}{{ index . 2 }}
namespace: {{ (index . 0).Release.Namespace | quote }}
labels:
  {{- include "beanpole.labels" . | nindent 2 }}
{{- end }}

{{- define "beanpole.secret" -}}
{{- .Values.existingSecret | default (include "beanpole.name" .) -}}
{{- end }}

{{/* The keys of the Secret that these values need, separated by spaces. */}}
{{- define "beanpole.secretKeys" -}}
members{{ if .Values.agent.enabled }} agent{{ end }}{{ if .Values.backup.enabled }} backup{{ end }}
{{- range $name, $allow := .Values.sidecars }}{{ if $allow }} sidecar-{{ $name }}{{ end }}{{ end }}
{{- end }}

{{/* After the installation, empty volumes mean that the jobs are lost. */}}
{{- define "beanpole.form" -}}
{{- if kindIs "bool" .Values.form }}{{ .Values.form }}{{ else }}{{ and .Release.IsInstall (not .Values.restore.claim) }}{{ end }}
{{- end }}

{{- define "beanpole.domain" -}}
{{ include "beanpole.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The members that every size of the cluster has, so that scaling restarts no client. */}}
{{- define "beanpole.firstPeers" -}}
{{- range $index := until 3 }}{{ if $index }},{{ end }}{{ include "beanpole.name" $ }}-{{ $index }}.{{ include "beanpole.domain" $ }}{{ end }}
{{- end }}

{{/* Helm reads numbers as floats, and would print a large one with an exponent. */}}
{{- define "beanpole.text" -}}
{{- if kindIs "float64" . }}{{ int64 . | toString | toJson }}{{ else }}{{ toString . | toJson }}{{ end }}
{{- end }}

{{- define "beanpole.pod" -}}
# Kubernetes would set BEANPOLE_PORT, which is a setting.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes the values of a component. */}}
{{- define "beanpole.placement" -}}
nodeSelector: {{ toJson .nodeSelector }}
tolerations: {{ toJson .tolerations }}
{{- with .priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{- define "beanpole.container" -}}
image: "{{ required "Set image.repository to where you have pushed the image" .Values.image.repository }}:{{ include "beanpole.text" (.Values.image.tag | default .Chart.AppVersion) | trimAll "\"" }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The volumes of a declared client. Takes the root context and its key in the Secret. */}}
{{- define "beanpole.clientVolumes" -}}
- name: state
  emptyDir: {medium: Memory, sizeLimit: 1Mi}
- name: secret
  secret:
    secretName: {{ include "beanpole.secret" (index . 0) }}
    defaultMode: 0440
    items: [{key: {{ index . 1 }}, path: secret}]
{{- end }}
