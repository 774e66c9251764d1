#!/bin/bash
# boot.sh DIR NAME: boots the machine whose files are in DIR, and returns when it has stopped. It must
# run in mount and cgroup namespaces of its own. The first call creates the machine.
set -euo pipefail

dir=$1 name=$2 root=$1/root
if [ ! -d "$root" ]; then
	mkdir -p "$dir"/{upper,work} "$root"/{usr,root,etc/systemd/system,var/cache,var/lib/dpkg,var/log/journal}
	cp -a /{bin,sbin,lib,lib64} "$root" 2>/dev/null || true # links into /usr, of which lib64 is optional
	cp -aL /etc/{os-release,passwd,group} "$root/etc"
	touch "$root/etc/fstab"
	# Health must not depend on how full the host's disk is.
	printf '[Manager]\nDefaultEnvironment=HAWSER_STORE_HIGH_WATER=100 HAWSER_REPAIR_HIGH_WATER=100\n' >"$root/etc/systemd/system.conf"
	echo "$name" >"$root/etc/hostname"
	tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
	for unit in console-getty.service dbus.{service,socket} systemd-{logind,firstboot,sysusers,tmpfiles-setup}.service \
		{ldconfig,systemd-journal-catalog-update}.service; do
		ln -s /dev/null "$root/etc/systemd/system/$unit"
	done
fi

mount -t tmpfs tmpfs /run
mount -t overlay overlay -o "lowerdir=/usr,upperdir=$dir/upper,workdir=$dir/work" "$root/usr"
mount -t cgroup2 cgroup2 /sys/fs/cgroup
cgroup=$(mktemp -d /sys/fs/cgroup/hawser-test-XXXXXX)
trap 'find "$cgroup" -depth -type d -delete' EXIT
(
	echo $BASHPID >"$cgroup/cgroup.procs"
	exec setpriv --pdeathsig KILL systemd-nspawn --quiet --boot --directory "$root" --machine "$name" --keep-unit --register no \
		--console pipe --resolv-conf off --timezone off --link-journal no --capability CAP_NET_ADMIN --tmpfs /usr/local
)
