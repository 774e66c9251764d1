#!/bin/sh
# First process of a guest: mounts what a shell needs, loads the NFS client,
# brings up the network, and then runs the commands whose numbers it reads
# from the console, each in the background, reporting the exit status of each.
#
# The variables k_* come from the kernel's command line. Each program that a
# guest starts and each file that it opens is expensive, so this script starts
# few programs, and sets only the one category of the locale that differs from C.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_CTYPE=C.UTF-8
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
read -r release </proc/sys/kernel/osrelease
echo "sys /sys sysfs defaults
dev /dev devtmpfs defaults
tmpfs /dev/shm tmpfs X-mount.mkdir
tmpfs /tmp tmpfs defaults
tmpfs /mnt tmpfs defaults
tmpfs /var/lib/nfs tmpfs defaults
tmpfs /root tmpfs defaults
none /mnt/scratch hostfs X-mount.mkdir,$k_scratch
none /mnt/host hostfs X-mount.mkdir,ro
none /run/kmod/lib/modules/$release hostfs X-mount.mkdir,ro,$k_modules" >/run/fstab
mount --all --fstab /run/fstab
mkdir /mnt/nfs
# An old kernel comes with the mount helper of its system.
helper=/mnt/host${k_modules%/usr/lib/uml/modules/*}/sbin/mount.nfs
[ "$helper" = /mnt/host/sbin/mount.nfs ] || [ ! -e "$helper" ] || mount --bind "$helper" /sbin/mount.nfs
modprobe -q -d /run/kmod -a nfsv4 nfsv3
# The kernel loads further modules on demand, such as ciphers.
printf '#!/bin/sh\nexec modprobe -d /run/kmod "$@"\n' >/run/modprobe
chmod +x /run/modprobe
echo /run/modprobe >/proc/sys/kernel/modprobe
# If the user-mode network driver cannot allocate memory for a frame, it stops
# permanently: it reads the frame into a buffer that the host cannot write to,
# treats the error as a device failure, and sends nothing more. Reserve a
# sixteenth of the memory for frames.
read -r _ memory _ </proc/meminfo
echo $((memory / 16)) >/proc/sys/vm/min_free_kbytes
echo "link set lo up
addr add $k_ip dev vec0
link set vec0 up" | ip -batch -
echo "$k_name" >/proc/sys/kernel/hostname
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
