# Prepares a mount namespace of a guest, in which the packages in $1 appear to be installed, and $2 is hawser.
# Its root is writable, /mnt is free for the manual's mount, and the files of the host are in /run/host.
mkdir /run/host /mnt/root /mnt/upper /mnt/work
mount --bind /mnt/host /run/host
mount -t overlay -o lowerdir=$1:/,upperdir=/mnt/upper,workdir=/mnt/work overlay /mnt/root
cd /mnt/root
for dir in dev proc run sys tmp; do mount --rbind /$dir $dir; done
touch usr/bin/hawser; mount --bind $2 usr/bin/hawser
mkdir guest; pivot_root . guest
mkdir -p /scratch /var/spool/slurmctld /var/spool/slurmd /run/munge /etc/auto.master.d /etc/udev/rules.d
for name in slurmctld slurmd slurmstepd; do ln -s $name-wlm /usr/sbin/$name; done
printf '#!/bin/sh\ncat >/tmp/$2.part; mv /tmp/$2.part /tmp/$2\n' >/usr/bin/logger

echo 'the munge key of a cluster that exists only during one test' >/etc/munge/munge.key
chmod 600 /etc/munge/munge.key
munged --force --num-threads 2

sleep infinity </dev/null >/dev/null 2>&1 &
echo $! >/tmp/machine.pid
