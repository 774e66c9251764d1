#!/bin/bash
# ssh.sh [OPTION...] ADDRESS COMMAND: stands in for ssh, which the machines lack. The file $MACHINES/ADDRESS
# has the process id of the machine's systemd.
set -eu
pid=$(<"$MACHINES/${*: -2:1}")
exec env -i PATH=/usr/sbin:/usr/bin HOME=/root nsenter --all --target "$pid" /bin/sh -c "${*: -1}"
