package systest

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// This file has clients that only close their files. An fsync hides faults, because it makes Linux resend lost WRITEs.

// makeClasses creates a directory of the main volume, with a subdirectory for each consistency. It returns the directory's path on the client.
func (k *client) makeClasses(name string, consistencies ...string) string {
	k.t.Helper()
	dir := "/mnt/nfs/main/" + name
	k.run(testtier.Guard, fmt.Sprintf("mkdir %s; cd %[1]s; mkdir %s", dir, strings.Join(consistencies, " ")))
	for _, consistency := range consistencies {
		k.c.must(1, "class", "set", "/main/"+name+"/"+consistency, "consistency="+consistency)
	}
	return dir
}

// writeHalves has two clients write the halves of one new file after another, and verify each other's after the close.
// They work before it returns, and again after finish is called. The pause is that between two files.
func writeHalves(a, b *client, name string, pause, limit time.Duration, consistencies ...string) (finish func() error) {
	a.t.Helper()
	_, work := a.c.workProgram()
	dir := a.makeClasses(name, consistencies...)
	a.run(testtier.Guard, fmt.Sprintf("rm -f /tmp/halves.end; touch %s/rank0 %[1]s/rank1", dir))
	var ranks [2]func() (string, error)
	for i, k := range []*client{a, b} {
		ranks[i] = k.start(limit, fmt.Sprintf("exec %s halves %s %s %d %d", work, dir, strings.Join(consistencies, ","), i, pause.Milliseconds()))
	}
	// Rank 0 has verified a file of each consistency once it has closed one more. Its file has 1 GiB when it has ended.
	awaitFiles := fmt.Sprintf(`closed() { stat -c %%s - <%s/rank0; }; goal=$(($(closed) + %d))
		until test $(closed) -ge $goal -o $(closed) = $((1 << 30)); do sleep 0.1; done`, dir, len(consistencies)+1)
	a.run(testtier.Guard, awaitFiles)
	return func() error {
		_, err := a.try(2*testtier.Guard, awaitFiles+"; touch /tmp/halves.end")
		if err != nil {
			return err
		}
		files, err0 := ranks[0]()
		_, err1 := ranks[1]()
		a.t.Logf("files whose halves were only closed: %s", strings.TrimSpace(files))
		return errors.Join(err0, err1)
	}
}

// testMoveDuringClose moves the address of client a, the first guest, while it closes a file. Once the close
// has returned, client b must see all of the file. What b then writes must stay, even if a flushes its cache.
func testMoveDuringClose(a, b *client, address string) {
	c := a.c
	a.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/ /mnt/nfs", address))
	b.run(testtier.Guard, c.mountCommand(1, "vers=4.2"))
	dir := a.makeClasses("closing", "strict", "relaxed")
	for _, consistency := range []string{"strict", "relaxed"} {
		prelude := fmt.Sprintf(`f=%s/%s/f; old() { yes old | head -c 3M; }
			answered() { awk '$1 == "WRITE:" { n += $2 } END { print n }' /proc/self/mountstats; }
			`, dir, consistency)
		// The node gets the first of three WRITEs, and only a part of the second.
		from := c.server(address)
		c.nft(from, fmt.Sprintf(`table ip closing {
			chain input { type filter hook input priority 0; ip saddr %s tcp dport 2049 quota over 1536 kbytes drop; }
		}`, kclient.GuestAddr(1)))
		before := strings.TrimSpace(a.run(testtier.Guard, prelude+"rm -f /tmp/closed; answered"))
		closed := a.start(2*testtier.Guard, prelude+"old | dd of=$f bs=1M status=none; touch /tmp/closed")
		a.run(testtier.Guard, prelude+"until test $(answered) -gt "+before+"; do sleep 0.1; done; test ! -e /tmp/closed")
		moveAddress(c, address)
		if _, err := closed(); err != nil {
			a.t.Fatal(err)
		}
		c.nft(from, "delete table ip closing")
		b.run(testtier.Guard, prelude+"old | cmp - $f; echo new | dd of=$f conv=fsync status=none")
		a.run(testtier.Guard, "sync")
		b.run(testtier.Guard, prelude+"dd if=$f iflag=direct bs=1M status=none >/tmp/got; echo new | cmp - /tmp/got")
	}
	a.run(testtier.Guard, "umount /mnt/nfs")
	b.run(testtier.Guard, "umount /mnt/nfs")
}
