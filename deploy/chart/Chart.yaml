apiVersion: v2
name: predis
description: A Redis-compatible cache cluster
version: 0.2.2
appVersion: 0.2.2
kubeVersion: ">=1.27.0-0"
