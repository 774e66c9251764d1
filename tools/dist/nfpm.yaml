# Paths are relative to the work directory of build.sh. The packages own neither
# /etc/hawser/hawser.yaml nor /var/lib/hawser, so no upgrade or purge touches them.
name: hawser
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: net
maintainer: Hawser maintainers
homepage: https://github.com/hawserfs/hawser
license: Apache-2.0
description: |-
  Clustered NFS server for AI training and HPC
  Every node serves every file to stock Linux clients. Metadata is replicated
  with Raft, and file data is replicated or erasure-coded.
contents:
  - {src: prefix/bin/hawser, dst: /usr/bin/hawser}
  - {dst: /etc/hawser, type: dir}
  - {src: hawser.service, dst: /usr/lib/systemd/system/hawser.service}
  - {src: prefix/share/hawser, dst: /usr/share/hawser, type: tree}
  - {src: prefix/share/doc/hawser, dst: /usr/share/doc/hawser, type: tree}
  - {src: prefix/share/man/man1/*, dst: /usr/share/man/man1/}
  - {src: prefix/share/bash-completion/completions/hawser, dst: /usr/share/bash-completion/completions/hawser}
  - {src: prefix/share/fish/vendor_completions.d/hawser.fish, dst: /usr/share/fish/vendor_completions.d/hawser.fish}
  - {src: prefix/share/zsh/site-functions/_hawser, dst: /usr/share/zsh/site-functions/_hawser, packager: rpm}
  - {src: prefix/share/zsh/site-functions/_hawser, dst: /usr/share/zsh/vendor-completions/_hawser, packager: deb}
  - {src: needrestart.conf, dst: /etc/needrestart/conf.d/hawser.conf, type: config, packager: deb}
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh
deb:
  signature:
    key_file: ${SIGNING_KEY}
rpm:
  buildhost: localhost
  signature:
    key_file: ${SIGNING_KEY}
