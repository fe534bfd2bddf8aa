{{- define "beanpole.backupJob" -}}
backoffLimit: 6
# A pod that stays pending would block all later backups.
activeDeadlineSeconds: 43200
template:
  metadata:
    labels:
      {{- include "beanpole.labels" (list . "backup") | nindent 6 }}
  spec:
    {{- include "beanpole.pod" . | nindent 4 }}
    {{- include "beanpole.placement" .Values.member | nindent 4 }}
    restartPolicy: OnFailure
    initContainers:
      - name: login
        {{- include "beanpole.container" . | nindent 8 }}
        args:
          - login
          - --peers={{ include "beanpole.firstPeers" . }}
          - --secret-file=/etc/beanpole/secret
          - --profile=/var/lib/beanpole/profile
        resources: {{ toJson .Values.agent.resources }}
        volumeMounts:
          - {name: state, mountPath: /var/lib/beanpole}
          - {name: secret, mountPath: /etc/beanpole, readOnly: true}
    containers:
      - name: backup
        {{- include "beanpole.container" . | nindent 8 }}
        args: [backup, --profile=/var/lib/beanpole/profile, --to=/backups/, --keep={{ int .Values.backup.keep }}]
        # It verifies the backup by loading it.
        resources: {{ toJson .Values.member.resources }}
        volumeMounts:
          - {name: state, mountPath: /var/lib/beanpole}
          - {name: backups, mountPath: /backups}
    volumes:
      {{- include "beanpole.clientVolumes" (list . "backup") | nindent 6 }}
      - name: backups
        persistentVolumeClaim:
          claimName: {{ .Values.backup.existingClaim | default (printf "%s-backups" (include "beanpole.name" .)) }}
{{- end }}

{{- if and .Values.backup.enabled (not .Values.restore.claim) }}
{{- $job := include "beanpole.backupJob" . }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "beanpole.metadata" (list . "backup" "-backup") | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- $job | nindent 6 }}
---
# One backup at once. It shows that backups work, and binds the claim, for which `helm --wait` waits. A Job cannot be
# changed, so its name follows its contents.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "beanpole.metadata" (list . "backup" (printf "-backup-%s" (sha256sum $job | trunc 6))) | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "beanpole.metadata" (list . "backup" "-backups") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storage.className }}
  storageClassName: {{ . | quote }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.storage.size }}}
{{- end }}
{{- end }}
