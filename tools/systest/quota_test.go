package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestQuotas fills quotas through NFSv4.2 on one node and NFSv3 on another.
func TestQuotas(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	v4, v3 := c.client(1, "256M"), c.client(2, "256M")
	v4.run(testtier.Guard, fmt.Sprintf("mount -t nfs -o vers=4.2 %s:/main /mnt/nfs", c.lab.HostAddr(1)))
	v3.run(testtier.Guard, fmt.Sprintf("mount -t nfs -o vers=3,nolock,lookupcache=none %s:/main /mnt/nfs", c.lab.HostAddr(2)))
	// After a failed close, Linux reports the error again until an fsync has returned it.
	const prelude = `cd /mnt/nfs; umask 0
		refused() { want=$1; shift; if "$@" 2>/tmp/err; then echo "$* succeeded"; exit 1; fi; grep -q "$want" /tmp/err || { cat /tmp/err; exit 1; }; }
		fill() { dd if=/dev/zero of=$1 bs=1M count=$2 conv=notrunc status=none || { sync $1 2>/dev/null; false; }; }
		user="setpriv --reuid 1001 --regid 1002 --groups 1002"
		`
	on4 := func(script string) string { t.Helper(); return v4.run(testtier.Guard, prelude+script) }
	on3 := func(script string) string { t.Helper(); return v3.run(testtier.Guard, prelude+script) }
	hawser := func(args string) string { t.Helper(); return c.must(3, strings.Fields(args)...) }
	has := func(got, want string) {
		t.Helper()
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}

	on4("mkdir -p home/old; fill home/old/f 1")
	has(hawser("quota set /main/home --soft-size 1KiB"), "tree 1.0 MiB 1.0 KiB - 3 - - over-soft-limit")
	hawser("quota set /main/home --each-child --size 4MiB --files 3")
	for _, class := range []string{"strict", "relaxed"} {
		hawser("class set /main/home consistency=" + class)
		cd := "cd home/" + class + "; "
		on4("mkdir home/" + class + "; " + cd + "fill a 3")
		has(on3(cd+"refused quota fill b 2; refused quota touch c; df -k --output=size,used,avail,itotal ."), "4096 4096 0 3")
		on4(cd + "refused quota fill a 4; fill a 3; refused cross-device ln a ../link; rm a")
		on3(cd + "fill b 4; rm b")
		has(on4(cd+"refused quota fallocate -l 5M image; fallocate -l 4M image; stat -c '%s %b' image; df -k --output=size,used ."), "4194304 8192 1K-blocks Used 4096 4096")
		on3(cd + "refused quota fill b 1; fill image 4")
	}
	on4("mv home/old .; refused space fallocate -l 1P huge")

	hawser("quota set /main --user 1001 --size 2MiB --files 10")
	hawser("quota set /main --group 1002 --size 3MiB")
	has(on4("$user fallocate -l 1M old/mine; refused quota $user fallocate -l 3M old/mine; $user quota -w"), "1024 0 2048 1 0 10")
	has(on3("$user quota -wg"), "1024 0 3072 1 0 0")

	// User 1003 has only the default, and then an exemption from it.
	const other = `other="setpriv --reuid 1003 --regid 1003 --clear-groups"; mkdir -p shared; `
	has(hawser("quota set /main --each-user --size 3MiB --soft-size 1MiB --grace 7d"), "each-user - 1.0 MiB 3.0 MiB - - - ok (grace period 7d)")
	has(on4(other+"$other fallocate -l 2M shared/a; refused quota $other fallocate -l 2M shared/b; $other quota -w || true"), "2048* 1024 3072 7days 2 0 0")
	has(on3("$user quota -w"), "1024 0 2048 1 0 10")
	has(hawser("quota list"), "user 1003 2.0 MiB 1.0 MiB 3.0 MiB 2 - - over-soft-limit (default) (grace until ")
	hawser("quota set /main --each-user --grace 1s")
	if !testtier.Within(testtier.Guard, func() bool { return strings.Contains(hawser("quota get /main --user 1003"), " full ") }) {
		t.Fatal("the grace period does not end")
	}
	has(on3(other+"refused quota $other dd if=/dev/zero of=shared/b bs=4k count=1 conv=fsync; $other quota -w || true"), "2048* 1024 3072 none 2 0 0")
	on4(other + "refused quota $other fallocate -l 4k shared/b")
	hawser("quota set /main --user 1003 --user 1004 --size none")
	has(hawser("quota list"), "user 1003 2.0 MiB - - 2 - - ok /main user 1004 0 B - - 0 - - ok")
	on3(other + "$other dd if=/dev/zero of=shared/c bs=1M count=2 conv=fsync status=none")

	c.kill(1)
	c.start(1)
	c.waitHealthy(testtier.Guard)
	has(hawser("du /main/home"), "8.0 MiB, files and directories: 7")
	on3("refused quota fill home/strict/b 1")
	has(hawser("quota set /main/home/relaxed --files none"), "4.0 MiB - 4.0 MiB 3 - - full")
	hawser("quota remove /main/home/strict")
	on3("fill home/strict/b 1")
	has(hawser("quota list"), "/main/home each-child - - 4.0 MiB - - 3 ok /main/home/relaxed tree")
	for args, want := range map[string]string{
		"quota get /main/home/strict":       "has no tree quota",
		"quota set /main/home --user 1":     "applies to a whole volume",
		"quota set /main/home --size 0":     "at least 1",
		"quota set /main/home --size 1":     "exceeds the hard limit",
		"quota set /main/old/f --size 1GiB": "not a directory",
	} {
		out, err := c.admin(3, strings.Fields(args)...)
		if err == nil {
			t.Fatalf("%s succeeded", args)
		}
		has(out+err.Error(), want)
	}
	// A directory that is not a quota tree is scanned.
	if u := decodeJSON[struct{ Bytes, Files uint64 }](t, hawser("du /main/old -o json")); u.Bytes != 2<<20 || u.Files != 3 {
		t.Errorf("du /main/old: got %+v, want 2 MiB in 3 files", u)
	}
	hawser("check")
}
