apiVersion: v2
name: gregor
description: A Kafka-compatible cluster
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.27.0-0"
keywords: [kafka]
