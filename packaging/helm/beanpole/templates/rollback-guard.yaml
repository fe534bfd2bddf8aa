{{- if .Values.restore.claim }}
# A rollback does not render the chart again. One to this revision would stop the agents and all members but one, so
# this pod fails it first. Helm's error shows only its name.
apiVersion: v1
kind: Pod
metadata:
  {{- include "beanpole.metadata" (list . "guard" "-no-rollback-to-restore") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-failed
spec:
  {{- include "beanpole.pod" . | nindent 2 }}
  {{- include "beanpole.placement" .Values.member | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: fail
      {{- include "beanpole.container" . | nindent 6 }}
      # No server runs in this pod.
      args: [health]
      resources: {{ toJson .Values.agent.resources }}
{{- end }}
