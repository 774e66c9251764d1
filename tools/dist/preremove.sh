#!/bin/sh
# For a removal, dpkg passes "remove" and rpm passes 0. An upgrade leaves the node running.
case $1 in
remove | 0)
	if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
		systemctl disable --now hawser || true
	fi
	;;
esac
