package systest

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The NFSv3 mount command that `hawser dev` prints works on a machine without a portmapper.
func TestDevMountsWithNFSv3(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	k := startNodes(t, 0, 1, "").client(1, "1G")
	k.run(2*testtier.Guard, `cd /tmp; trap 'cat out' EXIT
		/mnt/host`+hawser+` dev --nodes 1 >out 2>&1 & dev=$!
		until grep -qs vers=3 out; do kill -0 $dev; sleep 0.5; done
		mount="$(grep vers=3 out)/nfs"
		$mount; flock /mnt/nfs/f echo hello >/mnt/nfs/f; umount /mnt/nfs
		$mount; grep '/mnt/nfs nfs .*vers=3' /proc/mounts; test $(cat /mnt/nfs/f) = hello; umount /mnt/nfs
		kill $dev; wait $dev`)
}

// TestDevServesItsUser starts `hawser dev` without root, and mounts it as it says. Its user must be able to run the
// first recipe of docs/training.md, and another user must be able to write too.
func TestDevServesItsUser(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	recipe := regexp.MustCompile(`(?m)(^    .*\n)+`).FindString(readManual(t, "training.md"))
	k := startNodes(t, 0, 1, "").client(1, "1G")
	k.run(2*testtier.Guard, `mkdir -m 777 /tmp/home; cd /tmp/home; trap 'cat out' EXIT
		cp /mnt/host`+hawser+` hawser; chmod 755 hawser; PATH=$PWD:$PATH
		user='setpriv --reuid 1001 --regid 1001 --clear-groups'
		$user hawser dev --nodes 1 >out 2>&1 & dev=$!
		until grep -qs 'Ctrl-C stops it' out; do kill -0 $dev; sleep 0.5; done
		$(grep 'mount -t nfs4' out)/nfs
		$user sh -ec 'mkdir images; echo pixels >images/1.jpg
		`+strings.ReplaceAll(recipe, "/mnt", "/mnt/nfs")+`
			grep "^seal  *sealed" /mnt/nfs/datasets/images/.hawser/status
			mkdir /mnt/nfs/.hawser/readahead=none'
		setpriv --reuid 1002 --regid 1002 --clear-groups touch /mnt/nfs/other
		umount /mnt/nfs; kill $dev; wait $dev`)
}

// TestDevWithoutRoot runs `hawser dev` and the README's lines for libnfs as an ordinary user. The command must print those lines too.
func TestDevWithoutRoot(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	if _, err := exec.LookPath("nfs-cp"); err != nil {
		testtier.Missing(t, "the package libnfs-utils")
	}
	readme := readManual(t, "../README.md")
	lines := regexp.MustCompile(`(?m)^    nfs-cp .*\n    nfs-cat .*\n`).FindString(readme)
	listing := regexp.MustCompile(`nfs-ls '.*'`).FindString(readme)
	run := startNodes(t, 0, 1, "").startShell()
	run(`mount -t tmpfs tmpfs /mnt; cd /mnt; install "$(command -v hawser)" hawser
		user='setpriv --reuid 1001 --regid 1001 --clear-groups'
		$user ./hawser dev >~/out 2>&1 </dev/null & dev=$!
		until grep -qs 'Ctrl-C stops it' ~/out; do kill -0 $dev; sleep 0.2; done
		cat >readme <<'END'` + "\n" + lines + `END
		grep nfs-c ~/out | diff readme -
		$user sh -e readme >copy </dev/null
		tail -n +2 copy | cmp - /etc/os-release # after the line of nfs-cp
		$user ` + listing + ` </dev/null | grep ' hello$'
		kill $dev; wait $dev`)
}
