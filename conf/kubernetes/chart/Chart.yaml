apiVersion: v2
name: hawser
description: Hawser, a clustered NFS server, and its CSI driver
# `make generate` copies these from cmd/hawser/VERSION.
version: 0.9.0
appVersion: 0.9.0
