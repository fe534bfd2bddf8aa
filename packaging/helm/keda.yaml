# Scales the Deployment `mail-worker` with KEDA's beanstalkd scaler, for the release `beanpole` in the namespace `queue`.
# KEDA connects from its own namespace, so add that to the chart's `agent.from`:
#
#   - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: keda}}
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: mail-worker
spec:
  scaleTargetRef: {name: mail-worker}
  minReplicaCount: 1
  maxReplicaCount: 20
  triggers:
    - type: beanstalkd
      metadata:
        server: beanpole.queue.svc:11300
        # For a pool, name the pool: its statistics count the jobs of all its tubes.
        tube: mail
        # Jobs per worker.
        value: "50"
