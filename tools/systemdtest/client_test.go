//go:build systemd

package systemdtest

import (
	"context"
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// A client is a kernel that mounts the cluster at /mnt. It does that in a mount namespace, because a
// guest gets its commands through /mnt/scratch.
type client struct {
	t     *testing.T
	guest *kclient.Guest
	lines int // that the holder has been asked to write
}

// newClient boots the README's administration host, whose hawser is in the directory bin of this machine.
func newClient(t *testing.T, lab *kclient.Lab, bin string) *client {
	guest, err := lab.StartGuest(t.Context(), 1, kclient.Options{Memory: "512M"})
	if err != nil {
		t.Fatal(err)
	}
	k := &client{t: t, guest: guest}
	k.runOutside(`ip addr add 10.0.0.10/24 dev vec0
		mount --bind /mnt/host` + bin + ` /usr/local/bin
		mkdir /tmp/etc /tmp/etc.work; mount -t overlay -o lowerdir=/etc,upperdir=/tmp/etc,workdir=/tmp/etc.work etc /etc
		mkfifo /run/started
		unshare --mount sh -c 'echo $$ >/run/started; exec sleep infinity' >/dev/null 2>&1 &
		cat /run/started >/run/namespace`)
	return k
}

func (k *client) runOutside(script string) {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), testtier.Guard)
	defer cancel()
	if r, err := k.guest.Run(ctx, "set -e\n"+script); err != nil || r.Status != 0 {
		k.t.Fatalf("client: %s\n%sexit status %d, %v", script, r.Output, r.Status, err)
	}
}

// run runs a script that must succeed.
func (k *client) run(script string) {
	k.t.Helper()
	k.runOutside("nsenter --mount --target $(cat /run/namespace) bash -e <<'END_OF_SCRIPT'\n" + script + "\nEND_OF_SCRIPT")
}

// holdLock starts a process that locks a file for the rest of the test, and appends to it on request.
// It also mounts another address, where the server sees a second client.
func (k *client) holdLock() {
	k.t.Helper()
	k.run(`mkdir /run/second; mount -t nfs4 10.0.0.51:/main /run/second
		head -c 4M /dev/urandom | tee /run/large >/mnt/large
		mkfifo /run/request /run/reply
		exec 9>>/mnt/locked; flock 9
		while read -r line </run/request; do
			{ echo $line >&9 && sync /mnt/locked && echo written; } >/run/reply 2>&1 || true
		done >/dev/null 2>&1 &`)
}

// check verifies that the holder can write, which Linux refuses once it has lost its lock. The second
// client must find the file locked, and read everything that has been written.
func (k *client) check() {
	k.t.Helper()
	k.lines++
	k.run(fmt.Sprintf(`echo %[1]d >/run/request; tee /dev/stderr </run/reply | grep -qx written
		flock --nonblock --conflict-exit-code 0 /run/second/locked false
		seq %[1]d | cmp - /run/second/locked
		dd if=/run/second/large iflag=direct bs=1M status=none | cmp - /run/large`, k.lines))
}
