package systest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// computeNodeFiles returns shell commands that write the files of docs/nfs.md, with the lab's addresses.
// A code block names its file in a comment.
func computeNodeFiles(t *testing.T) string {
	var script strings.Builder
	named := regexp.MustCompile(`(?m)^# (/etc/\S+)$`)
	page := strings.ReplaceAll(readManual(t, "nfs.md"), "10.0.0.", kclient.Subnet+".")
	for _, block := range fencedBlock.FindAllStringSubmatch(page, -1) {
		if name := named.FindStringSubmatch(block[2]); name != nil {
			fmt.Fprintf(&script, "cat >%s <<'FILE'\n%sFILE\n", name[1], block[2])
		}
	}
	return script.String()
}

// writableEtc lets a guest change /etc, in its memory.
const writableEtc = "mkdir /tmp/etc /tmp/etc.work; mount -t overlay -o lowerdir=/etc,upperdir=/tmp/etc,workdir=/tmp/etc.work etc /etc"

// computeNodeSetup makes /etc writable, adds the user of the jobs, and replaces the system log with a file.
// The function prolog runs the prologue for a job id and a comment as slurmd does: with no other variables than
// Slurm's, until its output ends, and in a process group that is then killed.
const computeNodeSetup = writableEtc + `
	mkdir -p /etc/slurm; printf 'root:x:0:0::/root:/bin/sh\nana:x:1001:1001::/home/ana:/bin/sh\n' >/etc/passwd
	printf '#!/bin/sh\ncat >/tmp/$2.part; mv /tmp/$2.part /tmp/$2\n' >/tmp/logger; chmod +x /tmp/logger
	mount --bind /tmp/logger /usr/bin/logger
	prolog() {
		out=$(setsid env -i SLURM_JOB_ID=$1 SLURM_JOB_UID=1001 SLURM_JOB_GID=1001 ${2:+"SLURM_JOB_COMMENT=$2"} \
			/etc/slurm/hawser-warm 2>&1 & wait $!; kill -KILL -$! 2>/dev/null || true; echo succeeded)
		test "$out" = succeeded
	}
	logged() {
		until test -e /tmp/hawser-warm-$1; do sleep 0.1; done 2>/dev/null
		cat /tmp/hawser-warm-$1; grep -q "$2" /tmp/hawser-warm-$1
	}
`

// checkComputeNode installs the files of docs/nfs.md on a client of the cluster of prepareSite. The fstab line and the
// autofs map must mount. The prologue must warm a directory with the rights of the job's user, and succeed without
// waiting, whatever the job's comment is and also while the server is unreachable.
// The client does all this in a mount namespace, because the guest keeps its own files in /mnt.
func checkComputeNode(t *testing.T, k *client) {
	script := "modprobe -q -d /run/kmod -a overlay autofs4 || true # they may be built in\n" +
		computeNodeSetup + computeNodeFiles(t) + `
		set -x; chmod +x /etc/slurm/hawser-warm
		mount /mnt; grep '^hawser:/main /mnt nfs4 .*vers=4.2.*,hard,.*lookupcache=pos' /proc/mounts

		prolog 1 warm=/mnt/projects/climate; logged 1 '^files 2 '; logged 1 '^failed_nodes 0 '
		prolog 2 warm=/mnt/home/ben; logged 2 'Permission denied'
		prolog 3 warm=/mnt/home/ana; logged 3 '^failed_nodes 0 '
		prolog 4 'warm=/mnt/no such $(echo dir)'; logged 4 'no such $(echo dir).*No such file'
		prolog 5; prolog 6 'another comment'
		ip route add blackhole ` + floating(0) + `
		prolog 7 warm=/mnt/projects/genomics; test ! -e /tmp/hawser-warm-7
		ip route del blackhole ` + floating(0) + `
		logged 7 '^files 2 '; test ! -e /tmp/hawser-warm-5; test ! -e /tmp/hawser-warm-6

		setsid -w automount --pid-file /tmp/automount.pid # needs a process group
		setpriv --reuid 1001 --regid 1001 --clear-groups sh -ec 'touch /home/ana/file; test -e /mnt/home/ana/file'
		grep '^hawser:/main/home/ana /home/ana nfs4 .*vers=4.2.*,hard,.*lookupcache=pos' /proc/mounts
		umount /home/ana /mnt; kill $(cat /tmp/automount.pid)`
	k.run(testtier.Guard, "cat >/tmp/compute-node <<'SCRIPT'\n"+shortSleeps+script+"\nSCRIPT")
	k.run(testtier.Guard, "cd /; unshare --mount sh -eu /tmp/compute-node")
}
