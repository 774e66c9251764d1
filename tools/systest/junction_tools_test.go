package systest

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A crossing is one way for a client of the pool a to meet a junction.
type crossing struct {
	name, vers string
	node       int // that serves the inner volume: 1 in the pool a, 2 in the pool b
}

// blocked reports whether the client cannot enter the junction, because NFSv3 has no referrals.
func (x crossing) blocked() bool { return x.vers == "3" && x.node == 2 }

func (x crossing) pool() string { return []string{"a", "b"}[x.node-1] }

// junctionShell runs in a directory whose subdirectory top has the file own and the junction j.
// The inner volume is also mounted by its name, at /tmp/inner.
const junctionShell = `
	export LC_ALL=C; expiry=/sys/module/nfs/parameters/nfs_mountpoint_expiry_timeout
	# why prints "ok", or the reason for which a command has failed.
	why() { if "$@" >/dev/null 2>/tmp/why; then echo ok; else sed -n '1s/.*: //p' /tmp/why; fi; }
	entered() { grep -c " $PWD/top/j " /proc/mounts || true; }
	# inside reduces a list of paths to those below the junction.
	inside() { sed -n 's|.*j/\(..*\)|\1|p' | sort; }
	left() { (cd /tmp/inner; find . -mindepth 1 -printf '%P\n' | sort); }
	reset() {
		while test $(entered) != 0; do umount -l top/j; done
		mkdir -p /tmp/inner/d /tmp/inner/empty; echo 1 >/tmp/inner/f; echo 2 >/tmp/inner/d/g; echo 3 >top/own
	}
	remove() { rm -rf --one-file-system top || true; }
	delete() { find top -xdev -delete || true; }
	mirror() { rsync -rx --delete /tmp/nothing/ top/ >/dev/null || true; }
	mkdir -p /tmp/nothing; exec 2>/dev/null
`

// intact is what left prints if the inner volume has lost nothing.
const intact = "d d/g empty f"

// A junctionPromise is a statement of docs/volumes.md. Its script starts before the client has
// entered the junction.
type junctionPromise struct {
	name, script string
	want         string // the words that it prints
	referred     string // replaces want if NFSv4 refers the client to another pool
	blocked      string // replaces want if the client cannot enter the junction
}

var junctionPromises = []junctionPromise{
	{name: "mounts", script: `ls -l top >/dev/null || true; entered; why ls top/j; entered`, want: "0 ok 1", blocked: "0 Permission denied 0"},
	{name: "cd", script: `if cd -P top/j/d; then cd -P ../..; basename $(/bin/pwd); else echo no; fi`, want: "top", blocked: "no"},
	{
		name: "rename", script: `why ln top/own top/j/own; perl -e 'rename "top/own", "top/j/own" or print "$!\n"'; why mv top/own top/j/moved; left; rm -f /tmp/inner/moved`,
		want: "Invalid cross-device link Invalid cross-device link ok " + intact + " moved", blocked: "Permission denied Permission denied Permission denied " + intact,
	},
	{name: "df", script: `df --output=target top/j | sed "1d; s|$PWD/||"; why df top/j`, want: "top/j ok", blocked: "Permission denied"},
	{
		name: "pinned", script: `for i in 1 2; do why rmdir top/j; why mv top/j top/k; why mv top moved; why ls top/j; done`,
		want:    "Operation not permitted Operation not permitted Operation not permitted ok Device or resource busy Device or resource busy Operation not permitted ok",
		blocked: "Permission denied Permission denied Operation not permitted Permission denied Permission denied Permission denied Operation not permitted Permission denied",
	},
	{name: "snapshots", script: `ls top/.snapshot/outer; why ls top/.snapshot/outer/j; ls -A top/.snapshot/outer/j; ls top/j/.snapshot || true`, want: "j ok inner outer", blocked: "j ok"},
	{
		name: "attributes", script: `stat -c %a top/j || true; why chmod 775 top/j; why chown 0 top/j; why chmod 770 top/j/.; stat -c %a /tmp/inner; chmod 777 /tmp/inner`,
		want: "777 ok ok ok 770", referred: "555 Permission denied Permission denied ok 770", blocked: "Permission denied Permission denied Permission denied 777",
	},

	// A tool that stays in one file system meets the junction first, and then after it has been entered.
	{name: "du -x", script: `for i in 1 2; do du -ax top | inside; echo /; done`, want: "/ /"},
	{name: "find -xdev", script: `for i in 1 2; do find top -xdev | inside; echo /; done`, want: "d empty f / /", blocked: "/ /"},
	{name: "rsync -x", script: `for i in 1 2; do rsync -rx --list-only top | inside; echo /; done`, want: "d empty f / /", blocked: "/ /"},
	{name: "rm -r", script: `rm -rf top || true; left`, blocked: intact},
	{name: "rm --one-file-system", script: `remove; left`, want: "d d/g", blocked: intact},
	{name: "find -xdev -delete", script: `delete; left`, want: "d d/g", blocked: intact},
	{name: "rsync -x --delete", script: `mirror; left`, want: "d d/g empty", blocked: intact},
	{
		name: "expiry", script: `cat $expiry; why ls top/j; echo 1 >$expiry; while test $(entered) != 0; do sleep 1; done; echo 500 >$expiry`,
		want: "500 ok", blocked: "500 Permission denied",
	},

	// These protect the inner volume.
	{name: "entered", script: `find top -xdev -type d >/dev/null || true; remove; delete; mirror; ls top; left`, want: "j " + intact},
	{
		name: "mounted", script: `why mount_inner top/j; echo 1 >$expiry; sleep 3; echo 500 >$expiry; remove; delete; mirror; ls top; left`,
		want: "ok j " + intact, blocked: "Permission denied j " + intact,
	},
	{name: "snapshot", script: `remove; cat /tmp/inner/.snapshot/inner/f`, want: "1"},
	{name: "excluded", script: `rsync -r --delete --exclude /j /tmp/nothing/ top/ || true; ls top; left`, want: "j " + intact},
	{name: "linked", script: `mkdir tree; ln -s ../top/j tree/j; rm -r tree; left`, want: intact},
}

// TestJunctionPromises checks what docs/volumes.md says about Linux and its tools.
func TestJunctionPromises(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startInPools(t, 1, nodeConfig, "a", "b")
	k := c.client(1, "256M")
	crossings := []crossing{{"v4-within", "4.2", 1}, {"v4-across", "4.2", 2}, {"v3-within", "3", 1}, {"v3-across", "3", 2}}
	for _, x := range testtier.Slice(t, 1, crossings) {
		t.Run(x.name, func(t *testing.T) { testJunctionPromises(k.of(t), x) })
	}
	// Only a referral needs the server's help to notice another volume, so every tier runs that case.
	for _, x := range testtier.Pick(crossings[1:2], crossings[:3]) {
		t.Run("swap-"+x.name, func(t *testing.T) { testJunctionSwap(k.of(t), x) })
	}
}

// mountFunction defines a shell function that mounts a path of a node on the directory in its argument.
func (k *client) mountFunction(name, options string, node int, path string) string {
	return fmt.Sprintf("%s() { mkdir -p $1 || true; mount -t nfs -o %s,nolock,nosharecache,retry=0 %s:%s $1; }\n", name, options, k.c.lab.HostAddr(node), path)
}

func testJunctionPromises(k *client, x crossing) {
	c := k.c
	c.must(1, "volume", "create", x.name, "--pool", x.pool())
	mounts := k.mountFunction("mount_outer", "vers="+x.vers, 1, "/main") + k.mountFunction("mount_inner", "actimeo=0,vers="+x.vers, x.node, "/"+x.name)
	k.run(testtier.Guard, mounts+"mount_outer /mnt/nfs; mkdir -p /mnt/nfs/"+x.name+"/top/j; umount /mnt/nfs")
	c.must(1, "junction", "add", "/main/"+x.name+"/top/j", x.name)
	c.must(1, "snapshot", "create", "main", "outer")
	defer c.must(1, "snapshot", "delete", "main", "outer", "--junctions")
	k.run(testtier.Guard, mounts+"mount_outer /mnt/nfs; mount_inner /tmp/inner; chmod 777 /tmp/inner; echo 1 >/tmp/inner/f")
	c.must(1, "snapshot", "create", x.name, "inner")

	for _, p := range testtier.Slice(k.t, 6, junctionPromises) {
		want := p.want
		if x.blocked() {
			want = cmp.Or(p.blocked, want)
		} else if x.node == 2 {
			want = cmp.Or(p.referred, want)
		}
		out := k.run(testtier.Guard, "# "+p.name+"\n"+mounts+junctionShell+"cd /mnt/nfs/"+x.name+"; reset\n"+p.script)
		if got := strings.Join(strings.Fields(out), " "); got != want {
			k.t.Errorf("%s: got %q, want %q", p.name, got, want)
		}
	}
	if out, err := c.admin(1, "rm", "/main/"+x.name+"/top"); err == nil || !strings.Contains(out, "contains a junction") {
		k.t.Errorf("`hawser rm` does not refuse the tree: %v, %s", err, out)
	}
	k.run(testtier.Guard, "ls /mnt/nfs/"+x.name+"/top/j || true; umount -R /mnt/nfs /tmp/inner; if grep ' nfs4\\? ' /proc/mounts; then exit 1; fi")
}

// testJunctionSwap gives a junction another volume while a client has entered it. The path must
// lead to the new volume. An open file and a mount of the path itself stay in the old one.
func testJunctionSwap(k *client, x crossing) {
	c, dir := k.c, "swap-"+x.name
	previous, next := dir+"-1", dir+"-2"
	c.must(1, "volume", "create", previous, "--pool", x.pool())
	c.must(1, "volume", "create", next, "--pool", x.pool())
	options := "actimeo=1,vers=" + x.vers
	shell := k.mountFunction("mount_outer", options, 1, "/main") + k.mountFunction("mount_path", options, 1, "/main/"+dir) +
		k.mountFunction("mount_previous", options, x.node, "/"+previous) + "j=/mnt/nfs/" + dir + "\n"
	k.run(testtier.Guard, shell+"mount_outer /mnt/nfs; mkdir $j; umount /mnt/nfs")
	c.must(1, "junction", "add", "/main/"+dir, previous)
	k.run(testtier.Guard, shell+"mount_outer /mnt/nfs; mount_path /tmp/path; mount_previous /tmp/previous; rm -f /tmp/opened /tmp/swapped")
	writer := k.start(5*testtier.Guard, shell+`cd /tmp/previous; exec 3>$j/old; : >/tmp/opened
		until test -e /tmp/swapped; do sleep 0.1; done; echo late >&3; exec 3>&-
		test "$(/bin/pwd) $(cat old)" = '/tmp/previous late'`)
	// A change beside the junction makes the client revalidate it, which must not detach it.
	k.run(testtier.Guard, shell+`until test -e /tmp/opened; do sleep 0.1; done; cd $j
		: >$j.beside; sleep 2; test "$(ls $j) $(/bin/pwd)" = "old $j"`)

	c.must(1, "junction", "remove", "/main/"+dir)
	c.must(1, "junction", "add", "/main/"+dir, next)
	k.run(testtier.Guard, shell+`until files=$(ls $j) && test -z "$files"; do sleep 1; done; : >$j/new; : >/tmp/swapped; test "$(ls /tmp/path)" = old`)
	if _, err := writer(); err != nil {
		k.t.Fatal(err)
	}
	for volume, want := range map[string]string{previous: "old", next: "new"} {
		if got := strings.TrimSpace(c.must(1, "find", "/"+volume, "--type", "f")); got != "/"+volume+"/"+want {
			k.t.Errorf("%s has the files %q, want only %s", volume, got, want)
		}
	}
	k.run(testtier.Guard, "umount -R /mnt/nfs /tmp/path /tmp/previous")
}
