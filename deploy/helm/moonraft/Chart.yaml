apiVersion: v2
name: moonraft
description: An etcd-compatible key-value store whose cluster forms, scales and repairs itself
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.27.0-0"
keywords: [etcd, key-value, raft]
