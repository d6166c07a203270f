apiVersion: v2
name: rayft
description: A highly available property-graph database, with one server in each pod
version: 0.14.0
appVersion: 0.14.0
kubeVersion: ">=1.31.0-0"
