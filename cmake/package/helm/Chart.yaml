apiVersion: v2
name: basalt
description: Basalt, a Redis-compatible in-memory store, as one server or as a primary with replicas and sentinels
type: application
version: 0.3.1
appVersion: 0.3.1
kubeVersion: ">=1.25.0-0"
