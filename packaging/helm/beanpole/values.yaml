# docs/deploy/kubernetes.md describes the tasks that these values serve.

image:
  # Required. A published chart names the image of its release here.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of members: 3, 5 or 7. Each needs a node of its own.
replicas: 3

# A Secret with the keys `members`, `agent`, `backup`, and `sidecar-NAME` for each sidecar. Each is a different random
# text of at least 32 bytes. Without it, the chart generates one, which needs `helm install` and not `helm template`.
existingSecret: ""

# Whether empty volumes form a new cluster. By default they do only until the first `helm upgrade`. The loss of all volumes
# then stops the queue until you restore it. `helm template` cannot tell an upgrade: with it, set false after the installation.
form: null

# After the loss of a majority of the volumes, the word from the survivor's log.
recover: ""

# Rules by tube pattern, as for `beanpole tube set`. A pattern that is removed here keeps its rules: remove those first.
#   mail: {max_failures: 3, backoff: "10s,1m", dead_letter: failed}
tubes: {}

# The address that ports bind. Use 0.0.0.0 on nodes whose kernel has no IPv6.
listenHost: "[::]"

member:
  # Server settings by their keys in packaging/config.toml, such as `job_size_max: 1M` or `cluster.lease_ms: 5000`.
  settings: {}
  storage:
    size: 10Gi
    className: ""
  # The memory budget is 60 percent of the limit.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}
  # How long a stopping member waits while the others need it for their quorum.
  stopWaitSeconds: 600
  # How long members after the third first wait to be removed. It must exceed the delay of a ConfigMap update.
  leaveWaitSeconds: 100
  # False lets members share a node, whose failure can then stop the queue. Use it only for development.
  requireOwnNode: true
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}

# The agents behind the Service that applications connect to, without TLS or a token.
agent:
  enabled: true
  replicas: 2
  allow: ["put=*", "work=*", "look=*", "manage=*"]
  # Agents refuse puts once no member has served for this long, from 1s to 45s. The default is 5s. With "off", clients wait.
  failAfter: ""
  # The longest time for which a stopping agent waits for workers to finish their jobs. The default is 600.
  drainSeconds: null
  # The NetworkPolicy admits these peers. The default is all pods of the release's namespace.
  from:
    - podSelector: {}
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}

# The permissions of agents that run in your own pods, by name.
#   shop: ["put=orders.*"]
sidecars: {}

backup:
  enabled: false
  schedule: "17 3 * * *"
  keep: 7
  # Without it, the chart creates the claim NAME-backups, which stays after `helm uninstall`.
  existingClaim: ""
  storage:
    size: 20Gi
    className: ""

# With `claim`, an installation only restores the first member. An upgrade without it then starts the others.
restore:
  claim: ""
  # A backup in that volume. The default is the newest.
  backup: ""
  # A Secret with the key `recovery-key`. Only hosts that joined with an invitation need it to keep their access.
  recoveryKeySecret: ""

monitoring:
  # Lets `from` read the members' metrics over plain HTTP. `podMonitor` implies it.
  metrics: false
  from:
    - namespaceSelector: {}
  # These two need the Prometheus Operator.
  podMonitor: false
  prometheusRule: false
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard: false
  # For the selectors of your Prometheus, such as `release: kube-prometheus-stack`.
  labels: {}
