# A cluster of three members, on three nodes. packaging/image builds the image. To create it in the namespace NS:
#
#   kubectl create secret generic beanpole --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply -f beanpole.yaml
#   kubectl exec beanpole-0 -- beanpole cluster init beanpole-1.beanpole-members.NS.svc:11390 \
#       beanpole-2.beanpole-members.NS.svc:11390
#
# Clients connect to beanpole:11300 without authentication, so restrict them with a NetworkPolicy. For TLS, one
# certificate for *.beanpole-members.NS.svc covers all members. restore.yaml restores a backup.
#
# `kubectl apply` restarts no pod. This rolling upgrade restarts each one only when the others have a quorum:
#
#   for pod in beanpole-2 beanpole-1 beanpole-0; do
#       until kubectl exec $pod -- beanpole cluster check; do sleep 2; done
#       kubectl delete pod $pod
#   done
#
# The cluster stores the addresses of its members. In an existing cluster, keep your BEANPOLE_CLUSTER_ADDRESS.

apiVersion: v1
kind: Service
metadata:
  name: beanpole
  labels: {app: beanpole}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: beanpole}
  ports:
    - {name: clients, port: 11300}
---
apiVersion: v1
kind: Service
metadata:
  name: beanpole-members
  labels: {app: beanpole}
spec:
  clusterIP: None
  # Members find each other before they are ready, or none would ever be.
  publishNotReadyAddresses: true
  selector: {app: beanpole}
  ports:
    - {name: members, port: 11390}
    - {name: clients, port: 11300}
    - {name: metrics, port: 11380}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: beanpole
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: beanpole}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: beanpole
  labels: {app: beanpole}
spec:
  replicas: 3
  serviceName: beanpole-members
  # One member alone is never ready, so the others must not wait for it.
  podManagementPolicy: Parallel
  # RollingUpdate ignores the PodDisruptionBudget, and with Parallel it deletes a pod while another is down.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: beanpole}
  template:
    metadata:
      labels: {app: beanpole}
    spec:
      # Kubernetes would set BEANPOLE_PORT, which is a setting.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # The failure of a node with two members would lose the quorum.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: beanpole}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: beanpole}
      containers:
        - name: beanpole
          image: beanpole:0.7.0
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # [::] accepts IPv4 and IPv6. Use 0.0.0.0 on nodes whose kernel has no IPv6.
            - {name: BEANPOLE_LISTEN, value: "[::]"}
            - {name: BEANPOLE_METRICS, value: "[::]:11380"}
            - {name: BEANPOLE_CLUSTER_LISTEN, value: "[::]:11390"}
            - {name: BEANPOLE_CLUSTER_ADDRESS, value: "$(NAME).beanpole-members.$(NAMESPACE).svc:11390"}
            - {name: BEANPOLE_CLUSTER_CLIENT_ADDRESS, value: "$(NAME).beanpole-members.$(NAMESPACE).svc:11300"}
            - {name: BEANPOLE_CLUSTER_SECRET_FILE, value: /etc/beanpole/secret}
          ports:
            - {name: clients, containerPort: 11300}
            - {name: members, containerPort: 11390}
            - {name: metrics, containerPort: 11380}
          # A member without a quorum is alive but not ready: a restart would not help it.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
          # The memory budget is 60 percent of the limit.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/beanpole}
            - {name: secret, mountPath: /etc/beanpole, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: beanpole, defaultMode: 0400}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
