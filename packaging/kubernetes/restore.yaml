# Restores a backup as the first member of a new cluster. Make the backup with:
#
#   kubectl exec beanpole-0 -- beanpole backup --to - >backup.tar
#
# Restore into a namespace NS that has the secret of beanpole.yaml, but neither its StatefulSet nor volume claims
# data-beanpole-*. Keep the old volumes until the new cluster works. Existing data is never overwritten.
#
#   kubectl apply -f restore.yaml
#   kubectl wait --for=condition=Ready --timeout=5m pod/beanpole-restore
#   kubectl attach -i beanpole-restore <backup.tar
#   kubectl wait --for=jsonpath='{.status.phase}'=Succeeded --timeout=1h pod/beanpole-restore
#   kubectl delete pod beanpole-restore       # not `-f restore.yaml`, which would delete the volume
#   kubectl apply -f beanpole.yaml
#
# When the pods are running, add the other members instead of running `cluster init`:
#
#   kubectl exec beanpole-0 -- beanpole cluster add beanpole-1.beanpole-members.NS.svc:11390
#   kubectl exec beanpole-0 -- beanpole cluster add beanpole-2.beanpole-members.NS.svc:11390

apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The StatefulSet uses the claim of this name for beanpole-0.
  name: data-beanpole-0
  labels: {app: beanpole}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi}
---
apiVersion: v1
kind: Pod
metadata:
  name: beanpole-restore
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    fsGroup: 10001
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: restore
      image: beanpole:0.7.0
      args: [restore, --from, "-", --data-dir, /var/lib/beanpole]
      stdin: true
      stdinOnce: true
      resources:
        requests: {cpu: 250m, memory: 512Mi}
        limits: {memory: 512Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/beanpole}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-beanpole-0}
