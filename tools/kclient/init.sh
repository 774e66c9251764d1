#!/bin/sh
# First process of a guest: mounts what a shell needs, loads the NFS client,
# brings up the network, and then runs the commands whose numbers it reads
# from the console, each in the background, reporting the exit status of each.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev 2>/dev/null
mkdir -p /dev/shm 2>/dev/null && mount -t tmpfs tmpfs /dev/shm
option() { sed -n "s#.* k_$1=\([^ ]*\).*#\1#p" /proc/cmdline; }
scratch=$(option scratch)
for d in /run /tmp /mnt /var/lib/nfs /root; do mount -t tmpfs tmpfs $d; done
modules=/run/kmod/lib/modules/$(uname -r)
mkdir -p /mnt/nfs /mnt/scratch /mnt/host "$modules"
mount -t hostfs none /mnt/scratch -o "$scratch"
mount -t hostfs -o ro none /mnt/host
mount -t hostfs -o ro none "$modules" -o "$(option modules)"
for m in nfsv4 nfsv3; do modprobe -q -d /run/kmod $m; done
# The kernel loads further modules on demand, such as ciphers.
printf '#!/bin/sh\nexec modprobe -d /run/kmod "$@"\n' >/run/modprobe
chmod +x /run/modprobe
echo /run/modprobe >/proc/sys/kernel/modprobe
# If the user-mode network driver cannot allocate memory for a frame, it stops
# permanently: it reads the frame into a buffer that the host cannot write to,
# treats the error as a device failure, and sends nothing more. Reserve a
# sixteenth of the memory for frames.
echo $(($(sed -n 's/MemTotal: *\([0-9]*\).*/\1/p' /proc/meminfo) / 16)) >/proc/sys/vm/min_free_kbytes
ip link set lo up
ip addr add "$(option ip)" dev vec0
ip link set vec0 up
hostname "$(option name)"
stty -echo 2>/dev/null
# Opening /run/tick for reading waits for the next tick, which comes every 0.1 s.
mkfifo -m 644 /run/tick /run/never
bash -c 'while :; do read -rt 0.1; : <>/run/tick; done' <>/run/never &
cd /mnt
echo kclient-ready
while read -r id; do
	(
		sh "/mnt/scratch/$id.cmd" >"/mnt/scratch/$id.out" 2>&1 </dev/null
		status=$?
		sync "/mnt/scratch/$id.out"
		echo "kclient-done $id $status"
	) &
done
echo o >/proc/sysrq-trigger
sleep 5
