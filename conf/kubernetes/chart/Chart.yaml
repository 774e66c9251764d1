apiVersion: v2
name: hawser
description: Hawser, a clustered NFS server
version: 0.1.0
