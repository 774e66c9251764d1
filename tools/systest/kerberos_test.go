package systest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// as defines a shell function that runs a command as a user: as USER COMMAND...
const as = `
	as() { user=$1; shift; setpriv --reuid "$user" --regid "$user" --clear-groups "$@"; }
`

// adminMount uses another flavor than the machine's krb5i, or Linux would share one request for a
// context between root and the machine.
const adminMount = "mount -t nfs4 -o sec=krb5p nas.lab.test:/main /mnt/nfs"

// TestKerberos mounts nodes that accept only Kerberos, and accesses them as root with a ticket,
// as a user with a ticket, and as users without one. The mounted address moves while a file is
// being written.
func TestKerberos(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	// Nodes and clients must both know the user. Every Debian system has the user games.
	r := newRealm(t, map[string]string{"nas": floating(0)}, 2, "root", "games")
	c := startClusterOf(t, 3, 2, strings.Replace(nodeConfig, "nfs: {", "nfs: {delegations: write, sec: [krb5i, krb5p, krb5], keytab: "+r.path("server.keytab")+", ", 1))
	r.serve(c)
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	user, admin := c.client(1, "512M"), c.client(2, "512M")
	r.join(user, 1, "")
	r.join(admin, 2, "-n") // root uses its own ticket instead of the machine's credential
	admin.run(time.Minute, "echo root | kinit root; "+adminMount+"; mkdir /mnt/nfs/relaxed")
	if !slices.ContainsFunc([]int{1, 2, 3}, func(i int) bool {
		log, err := os.ReadFile(c.path(i, "log"))
		return err == nil && strings.Contains(string(log), "negotiated SP4_MACH_CRED")
	}) {
		t.Error("the client did not negotiate SP4_MACH_CRED")
	}
	c.must(1, "class", "set", "/main/relaxed", "consistency=relaxed")

	for _, sec := range testtier.Slice(t, 1, []string{"krb5", "krb5i", "krb5p"}) {
		for _, vers := range []string{"4.0", "4.2"} {
			if !t.Run(sec+" "+vers, func(t *testing.T) {
				defer func(outer *testing.T) { c.t = outer }(c.t)
				c.t = t
				testTicket(t, user.of(t), admin.of(t), sec, vers)
			}) {
				return // the failed test may have left its mount
			}
		}
	}
	t.Run("refused", func(t *testing.T) {
		for _, vers := range []string{"4.0", "4.2"} {
			out, err := user.of(t).try(time.Minute, "LC_ALL=C mount -t nfs4 -o sec=sys,vers="+vers+" nas.lab.test:/main /mnt/nfs")
			if err == nil || !strings.Contains(out, "Operation not permitted") {
				t.Errorf("vers=%s with sec=sys: %q, %v", vers, out, err)
			}
		}
	})
	t.Run("found", func(t *testing.T) {
		// The client picks the first flavor listed. NFSv4.0 cannot ask for the root's flavors,
		// so Linux tries the strongest first.
		for vers, sec := range map[string]string{"4.0": "krb5p", "4.2": "krb5i"} {
			user.of(t).run(time.Minute, fmt.Sprintf(`mount -t nfs4 -o vers=%s nas.lab.test:/main /mnt/nfs
				grep '/mnt/nfs .*sec=%s,' /proc/mounts
				umount /mnt/nfs`, vers, sec))
		}
	})
	t.Run("recalled", func(t *testing.T) {
		user, admin := user.of(t), admin.of(t)
		admin.run(time.Minute, "echo one >/mnt/nfs/relaxed/file")
		// A client that rejects the callback returns its delegation only after the lease time of
		// 15 s.
		user.run(time.Minute, as+`mount -t nfs4 nas.lab.test:/main /mnt/nfs
			echo games | as games kinit games
			test "$(as games timeout 10 cat /mnt/nfs/relaxed/file)" = one
			umount /mnt/nfs`)
		if got := admin.run(time.Minute, counts+"count DELEGRETURN /mnt/nfs"); got != "1\n" {
			t.Errorf("%q delegations were returned, want 1", got)
		}
	})
	admin.run(time.Minute, "umount /mnt/nfs")
	c.check()
}

// testTicket lets a user work with one flavor and version, and checks what other users can
// access.
func testTicket(t *testing.T, user, admin *client, sec, vers string) {
	c, home := user.c, "/mnt/nfs/"+sec+vers
	admin.run(time.Minute, fmt.Sprintf("mkdir %[1]s; chown games:games %[1]s; chmod 700 %[1]s", home))
	user.run(time.Minute, fmt.Sprintf("mount -t nfs4 -o sec=%s,vers=%s nas.lab.test:/main /mnt/nfs", sec, vers))
	user.run(time.Minute, as+fmt.Sprintf(`
		no() {
			if "$@" 2>/tmp/why; then echo "not refused: $*"; exit 1; fi
			grep -q 'Permission denied' /tmp/why || { cat /tmp/why; exit 1; }
		}
		test "$(stat -c %%U:%%G:%%a %[1]s)" = games:games:700
		no touch /mnt/nfs/root            # the machine is nobody
		no as daemon ls /mnt/nfs/relaxed  # who has no ticket
		echo games | as games kinit games
		as games sh -c 'umask 027; echo mine >%[1]s/file'
		test "$(as games cat %[1]s/file)" = mine
		test "$(as games stat -c %%U:%%G:%%a %[1]s/file)" = games:games:640
		no ls %[1]s
		no as daemon ls %[1]s`, home))
	admin.run(time.Minute, fmt.Sprintf("test $(cat %[1]s/file) = mine; chown daemon:daemon %[1]s/file; test $(stat -c %%U:%%G %[1]s/file) = daemon:daemon", home))

	// GSS contexts are local to a node, so the client must create new ones after the move.
	end := user.start(2*time.Minute, as+fmt.Sprintf(`rm -f /tmp/stop /tmp/lines
		as games sh -c 'set -e
			exec 3>%[1]s/lines
			n=0
			while ! test -e /tmp/stop; do
				n=$((n+1)); echo $n >&3; sync %[1]s/lines; echo $n >/tmp/lines
			done'
		cat /tmp/lines`, home))
	grows := `from=$(cat /tmp/lines || echo 0); until test "$(cat /tmp/lines)" -gt $((from+2)); do sleep 0.1; done 2>/dev/null`
	user.run(time.Minute, grows)
	moveAddress(c, floating(0))
	user.run(time.Minute, grows+"; touch /tmp/stop")
	lines, err := end()
	if err != nil {
		t.Fatal(err)
	}
	// Linux matches rpc.gssd's answers to its requests by uid alone. If root and the machine need
	// new contexts at the same moment, root can get the machine's. A new mount creates them in turn.
	admin.run(time.Minute, "umount /mnt/nfs; "+adminMount)
	admin.run(time.Minute, fmt.Sprintf("seq %s | cmp - %s/lines", strings.TrimSpace(lines), home))
	user.run(time.Minute, as+"as games kdestroy; umount /mnt/nfs")
}
