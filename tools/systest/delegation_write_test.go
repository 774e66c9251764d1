package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestWriteDelegations checks that a kernel caches writes under a write delegation, and returns
// it when a client of another node opens the file. No write may be missing then, even if the
// holder's node was killed and restarted meanwhile, and the holder's lock must remain.
func TestWriteDelegations(t *testing.T) {
	testtier.FullOnly(t)
	c, a, b := startDelegating(t, "write")
	a.run(time.Minute, c.mountCommand(1, "vers=4.2"))
	b.run(time.Minute, c.mountCommand(2, "vers=4.1"))

	// Only the first open costs an OPEN, and locks cost no LOCK.
	got := a.run(time.Minute, counts+`
		cd /mnt/nfs/main; echo 0 >many
		before=$(count OPEN /mnt/nfs/main); locks=$(count LOCK /mnt/nfs/main)
		for i in 1 2 3 4 5 6 7 8 9; do echo $i >>many; flock many true; done
		echo $(($(count OPEN /mnt/nfs/main) - before)) $(($(count LOCK /mnt/nfs/main) - locks))`)
	if strings.TrimSpace(got) != "0 0" {
		t.Errorf("9 opens and locks of what is delegated cost %q OPENs and LOCKs", got)
	}
	if got := b.run(time.Minute, "cat /mnt/nfs/main/many"); got != "0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n" {
		t.Errorf("another node's client does not see what was closed: %q", got)
	}
	b.run(time.Minute, "echo 10 >>/mnt/nfs/main/many")
	if got := a.run(time.Minute, "cat /mnt/nfs/main/many | wc -l"); strings.TrimSpace(got) != "11" {
		t.Errorf("the holder of before does not see what another has appended: %s lines", got)
	}

	// A file's times come from the server's clock, not the holder's.
	a.run(time.Minute, "date -s '+1 day'; echo new >/mnt/nfs/main/ahead; date -s '-1 day'")
	b.run(time.Minute, "cd /mnt/nfs/main; cat ahead; echo newer >later; test later -nt ahead")

	for _, killed := range []bool{false, true} {
		name := fmt.Sprintf("/mnt/nfs/main/dirty-%v", killed)
		hold := a.start(3*time.Minute, fmt.Sprintf(`
			exec 5<>%s
			flock -x 5
			echo dirty >&5
			touch /tmp/holds
			while test -e /tmp/holds; do sleep 0.1; done
			echo end >&5
			exec 5>&-`, name))
		a.run(time.Minute, "while ! test -e /tmp/holds; do sleep 0.1; done")
		if killed {
			c.kill(1)
		}
		look := b.start(2*time.Minute, "cat "+name)
		if killed {
			time.Sleep(time.Second)
			c.start(1)
		}
		if out, err := look(); err != nil || out != "dirty\n" {
			t.Errorf("node killed: %v: what had not been written back is not there: %q, %v", killed, out, err)
		}
		b.run(time.Minute, fmt.Sprintf("if flock -n -x %s true; then echo 'a lock that another has'; exit 1; fi", name))
		a.run(time.Minute, "rm /tmp/holds")
		if _, err := hold(); err != nil {
			t.Errorf("node killed: %v: the holder: %v", killed, err)
		}
		if out := b.run(time.Minute, fmt.Sprintf("flock -x %s cat %[1]s", name)); out != "dirty\nend\n" {
			t.Errorf("node killed: %v: %q", killed, out)
		}
	}
	out := a.run(time.Minute, counts+"echo $(count DELEGRETURN /mnt/nfs/main)")
	if strings.TrimSpace(out) == "0" {
		t.Error("nothing was delegated")
	}
}

// TestUnpackUnderDelegations checks that clients of other nodes see the contents and times of
// unpacked files while those are still delegated. From Linux 6.11, the times are in the holder's
// cache only.
func TestUnpackUnderDelegations(t *testing.T) {
	testtier.FullOnly(t)
	c, a, b := startDelegating(t, "write", "HAWSER_NFS_DELEGATED_TIMES=true")
	a.run(time.Minute, c.mountCommand(1, "vers=4.2"))
	b.run(time.Minute, c.mountCommand(2, "vers=4.2"))
	a.run(time.Minute, `
		mkdir /tmp/tree; cd /tmp/tree
		for at in 1000000000 4000000000; do echo $at >$at; touch -d @$at $at; done
		tar -c * | tar -C /mnt/nfs/main --warning=no-timestamp -x`)
	got := b.run(time.Minute, "cd /mnt/nfs/main; stat -c %Y *; cat *")
	if want := strings.Repeat("1000000000\n4000000000\n", 2); got != want {
		t.Errorf("got the times and contents %q, want %q", got, want)
	}

	// The names are opened without a listing, which would recall the delegations first.
	a.run(time.Minute, "cp -p /tmp/tree/1000000000 /mnt/nfs/main/opened")
	b.run(time.Minute, "exec 5</mnt/nfs/main/opened; test $(stat -L -c %Y /proc/self/fd/5) = 1000000000")

	a.run(time.Minute, secondMount(c)+`
		cp -p /tmp/tree/1000000000 /mnt/nfs/main/appended; echo more >>/mnt/second/appended`)
	b.run(time.Minute, "cat /mnt/nfs/main/appended; test $(stat -c %Y /mnt/nfs/main/appended) -gt 1000000000")

	// Linux 6.12 does not advance the delegated time for a COPY.
	a.run(time.Minute, `
		cd /mnt/nfs/main; cp -p /tmp/tree/1000000000 copied
		/usr/bin/python3 -c 'import os; os.copy_file_range(0, 1, 5)' <appended 1<>copied`)
	b.run(time.Minute, "cat /mnt/nfs/main/copied; test $(stat -c %Y /mnt/nfs/main/copied) -gt 1000000000")
}

// TestSecondMountUnderDelegations checks that a mount with write delegations sees what the same
// client changes through another mount, which has a cache of its own.
func TestSecondMountUnderDelegations(t *testing.T) {
	testtier.FullOnly(t)
	c, a, b := startDelegating(t, "write")
	a.run(time.Minute, c.mountCommand(1, "vers=4.2")+"; "+secondMount(c))
	b.run(time.Minute, c.mountCommand(2, "vers=4.2"))
	for _, x := range []struct{ name, change, look, want string }{
		{"write", "echo two >$f", "cat $f", "two\n"},
		{"truncate", `perl -e 'truncate($ARGV[0], 2) or die' $f`, "cat $f", "on"},
		{"replace", `echo two >$f.new; perl -e 'rename($ARGV[0], $ARGV[1]) or die' $f.new $f`, "cat $f", "two\n"},
		{"remove", "rm $f", ": >>$f; stat -c %s $f", "0\n"},
		{"chmod", "chmod 600 $f", ": <$f; stat -c %a $f", "600\n"},
	} {
		t.Run(x.name, func(t *testing.T) {
			a, b := a.of(t), b.of(t)
			in := func(dir string) string { return "cd " + dir + "; f=" + x.name + "; " }
			a.run(time.Minute, in("/mnt/nfs/main")+"echo one >$f; cat $f")
			a.run(time.Minute, in("/mnt/second")+x.change)
			if got := a.run(time.Minute, in("/mnt/nfs/main")+x.look); got != x.want {
				t.Errorf("the holder got %q, want %q", got, x.want)
			}
			if got := b.run(time.Minute, in("/mnt/nfs/main")+x.look); got != x.want {
				t.Errorf("another client got %q, want %q", got, x.want)
			}
		})
	}
}

// secondMount returns the command that mounts node 1 again, with a cache of its own.
func secondMount(c *testCluster) string {
	return fmt.Sprintf("mkdir /mnt/second; mount -t nfs4 -o vers=4.2,nosharecache %s:/main /mnt/second", c.lab.HostAddr(1))
}
