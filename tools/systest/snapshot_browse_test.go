package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// browseShell adds fails, which expects an error message, and describe, which prints a tree.
const browseShell = counts + `
	fails() { want=$1; shift; if out=$("$@" 2>&1); then return 1; fi; case $out in *$want*) ;; *) return 1;; esac; }
	describe() (cd $1; md5sum large sub/*; stat -c '%n %F %a %h %s %Y' large sub/*)
` + aclShell

// TestSnapshotDirectory reads a snapshot over NFSv3, 4.0 and 4.2 on two nodes, through a
// handoff, a crash and its deletion.
func TestSnapshotDirectory(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startPNFS(t)
	v4, v3 := c.clients[0], c.clients[1]
	on := func(k *client, script string) {
		t.Helper()
		k.run(testtier.Guard, fmt.Sprintf("# %s\n%s%s", firstLine(script), browseShell, script))
	}
	on(v4, "mkdir d p; echo old >p/f")
	c.must(1, "class", "set", "/main/d", "old_versions=shared")
	c.must(1, "export", "set", "/main/d", "*(rw,no_root_squash,insecure,pnfs)")
	on(v4, `mkdir d/sub real0 real1; cd d; head -c 9000000 /dev/urandom >big; head -c 300000 big >large; echo old >sub/f; ln -s f sub/soft
		echo x >sub/acl; chmod 600 sub/acl; nfs4_setfacl -a A::2002:R,A::2004:R sub/acl; setfattr -n user.a -v old sub/f
		describe . >../want; md5sum <big >../big.sum`)
	c.must(3, "snapshot", "create", "/main", "s")
	// Outside d, a change closes an old version, also to a user whose client has it delegated.
	on(v4, `as 2002 cat p/.snapshot/s/f; echo new >>p/f; while as 2002 cat p/.snapshot/s/f; do sleep 0.1; done; refused 2002 cat p/.snapshot/s/f`)
	on(v4, "cd d; rm large big; echo new >sub/f; nfs4_setfacl -s A::2002:R,A::2003:R sub/acl; setfattr -n user.a -v new sub/f")
	on(v3, fmt.Sprintf(`cd /; umount /mnt/nfs; mkdir /tmp/3 /tmp/4.0; mount -t nfs -o vers=3,nolock %[1]s:/main /mnt/nfs
		for v in 3 4.0; do mount -t nfs -o vers=$v,nolock %[1]s:/main/d/.snapshot/s /tmp/$v; describe /tmp/$v | diff - /mnt/nfs/want; done`, floating(2)))
	for i, k := range c.clients {
		on(k, fmt.Sprintf("cd real%d; mkdir .snapshot; touch .snapshot/x; test $(ls -A) = .snapshot; rm -r .snapshot", i))
		on(k, `describe d/.snapshot/s | diff - want; test "$(ls d/.snapshot)" = s; test -z "$(find . -name .snapshot)"
			(cd .snapshot/s/d/sub; ls /mnt/nfs/d/sub/.snapshot/s; test $(/bin/pwd -P) = /mnt/nfs/.snapshot/s/d/sub)
			rsync -a --exclude big d/.snapshot/s/ /tmp/copy; describe /tmp/copy | diff - want
			cd d/sub; s=.snapshot/s; as 2002 cat $s/acl; refused 2003 cat $s/acl; refused 2004 cat $s/acl
			for change in "rm -f $s/f" "mkdir $s/x" "chmod 600 $s/f" "mv $s/f g" "ln $s/f g" "rmdir $s" "rmdir .snapshot"; do fails Read-only $change; done
			fails differ diff -q $s/f f; cp $s/f f; test $(cat f) = old; echo new >f
			mkdir fresh; echo real >fresh/.snapshot; test $(cat fresh/.snapshot) = real; rm -r fresh`)
	}
	on(v4, `s=d/.snapshot/s; test $(getfattr --only-values -n user.a $s/sub/f) = old; fails Read-only tee $s/sub/f </dev/null
		cp --reflink=always $s/large clone; cmp $s/large clone`)
	c.on(0, `before=$(direct 3 read); md5sum <d/.snapshot/s/big | diff - big.sum; expect $(direct 3 read) -gt $before`)
	if out := c.must(3, "dataset", "warm", "/main/d/.snapshot/s/large", "-o", "json"); !strings.Contains(out, "300000") {
		t.Errorf("warm printed %s, want 300000 bytes", out)
	}
	for path, want := range map[string]string{"": "add the name", "/t": "no snapshot", "/s/x": "does not contain"} {
		if out, err := c.admin(3, "dataset", "warm", "/main/d/.snapshot"+path); err == nil || !strings.Contains(out+err.Error(), want) {
			t.Errorf("warm of .snapshot%s: got %q, %v; want the error %q", path, out, err, want)
		}
	}

	// Each reader keeps a file open and locked, and bypasses its cache. The NFSv4.2 client first returns its
	// delegations, so that it sends OPEN. It then reads with new delegations, and the next front-end first
	// sees an open's stateid in the CLOSE.
	on(v4, "echo 3 >/proc/sys/vm/drop_caches")
	var readers []func() (string, error)
	for i, r := range []struct {
		*client
		dir string
	}{{v4, "d/.snapshot/s"}, {v3, "/tmp/3"}, {v3, "/tmp/4.0"}} {
		readers = append(readers, r.start(5*testtier.Guard, browseShell+fmt.Sprintf(`exec 3<%s/large 4<%[1]s/big; flock -s 3
			await() (set +x; until test -e /tmp/$1; do sleep 0.2; done)
			touch /tmp/open%d; await crashed
			dd iflag=direct bs=1M <&3 | cmp - /tmp/copy/large; flock -u 3; dd iflag=direct bs=4k count=1 <&4 >/dev/null
			touch /tmp/read%[2]d; await deleted
			fails Stale dd iflag=direct bs=4k count=1 <&4`, r.dir, i)))
		on(r.client, fmt.Sprintf("until test -e /tmp/open%d; do sleep 0.1; done", i))
	}
	c.must(3, "address", "move", floating(2), "n1")
	c.kill(1)
	on(v4, "touch /tmp/crashed; until test -e /tmp/read0; do sleep 0.1; done")
	on(v3, "touch /tmp/crashed; until test -e /tmp/read1 -a -e /tmp/read2; do sleep 0.1; done")
	on(v4, `n=$(count OPEN_NOATTR /mnt/nfs); head -c1 d/.snapshot/s/large >/dev/null; test $n = $(count OPEN_NOATTR /mnt/nfs) # still delegated`)
	for _, k := range c.clients {
		on(k, "test $(cat d/.snapshot/s/sub/f) = old")
	}

	c.must(3, "snapshot", "delete", "/main", "s")
	c.must(3, "snapshot", "create", "/main", "s")
	for _, k := range c.clients { // recalls are asynchronous
		on(k, `stat -f . >/dev/null; until test "$(cat d/.snapshot/s/sub/f)" = new; do sleep 0.1; done; touch /tmp/deleted`)
	}
	for _, wait := range readers {
		if _, err := wait(); err != nil {
			t.Error(err)
		}
	}
	on(v3, "cmp clone /tmp/copy/large; test $(count LOCKU /tmp/4.0) -gt 0")
	// The servers must have accepted every return and close, or they would keep the state.
	for _, k := range c.clients {
		on(k, `awk '$1 ~ /^(CLOSE|DELEGRETURN|LOCKU):/ && $10 { print; failed = 1 } END { exit failed }' /proc/self/mountstats`)
	}
}
