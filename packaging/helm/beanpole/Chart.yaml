apiVersion: v2
name: beanpole
description: A durable, replicated work queue that beanstalkd clients use unchanged
type: application
version: 0.8.0
appVersion: "0.8.0"
# For the `sleep` hook: the image has no shell.
kubeVersion: ">=1.30.0-0"
