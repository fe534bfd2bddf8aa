# An application with an agent of its own, which it reaches at 127.0.0.1:11300. The agent starts before it and stops
# after it. This is for the release `beanpole` in the same namespace, with the value `sidecars.shop`.
apiVersion: v1
kind: Pod
metadata:
  name: shop
spec:
  # The application and then the agent stop within this time. It allows 60 s for a running job, and 15 s for the agent.
  terminationGracePeriodSeconds: 75
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    fsGroup: 10001
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    - name: beanpole-agent
      image: beanpole:0.8.0
      restartPolicy: Always
      args:
        - agent
        - --peers=beanpole-0.beanpole-members.$(NAMESPACE).svc,beanpole-1.beanpole-members.$(NAMESPACE).svc,beanpole-2.beanpole-members.$(NAMESPACE).svc
        - --secret-file=/etc/beanpole/secret
        - --state-dir=/var/lib/beanpole/agent
      env:
        - name: NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
      # There is no probe, because it would keep the application from starting during an outage of the queue.
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: beanpole-state, mountPath: /var/lib/beanpole}
        - {name: beanpole-secret, mountPath: /etc/beanpole, readOnly: true}
  containers:
    - name: shop
      image: your-application
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
  volumes:
    - name: beanpole-state
      emptyDir: {medium: Memory}
    - name: beanpole-secret
      secret: {secretName: beanpole, defaultMode: 0440, items: [{key: sidecar-shop, path: secret}]}
