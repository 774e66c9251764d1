package systest

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// oneInode keeps a file open, locked and mapped. At each request, it opens the file again by name.
// The two mappings share their pages, and the owner can take its own lock, only in one inode.
const oneInode = `cd /mnt/nfs/lab; mkfifo /tmp/ask /tmp/answer; /usr/bin/python3 - >/tmp/log 2>&1 <<'END' &
import fcntl, mmap, os
name = os.uname().nodename
first = os.open(name, os.O_RDWR | os.O_CREAT)
os.write(first, b'0')
fcntl.lockf(first, fcntl.LOCK_EX)
old = mmap.mmap(first, 1)
while True:
    open('/tmp/ask').read()
    try:
        os.getcwd()
        again = os.open(name, os.O_RDWR)
        fcntl.lockf(again, fcntl.LOCK_EX | fcntl.LOCK_NB)
        new = mmap.mmap(again, 1)
        old[0] = new[0] + 1
        result = 'same' if old[0] == new[0] else 'the mappings differ'
        old.flush()
    except OSError as e:
        result = str(e)
    with open('/tmp/answer', 'w') as answer:
        answer.write(result)
END`

// A file that is in use stays the same inode while the exports above it change.
func TestExportKeepsOpenFiles(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	clients := map[string]*client{"3": c.client(1, "256M"), "4.2": c.client(2, "256M")}
	for i, version := range []string{"3", "4.2"} {
		clients[version].run(testtier.Guard, fmt.Sprintf("%smount -t nfs -o vers=%s,lookupcache=none %s:/main /mnt/nfs; mkdir -p /mnt/nfs/lab\n%s",
			startStatd, version, c.lab.HostAddr(i+1), oneInode))
	}
	const rule = "*(rw,no_root_squash,insecure)"
	for _, change := range [][]string{
		{"list"}, {"add", "/main/lab", rule}, {"remove", "/"}, {"add", "/main", rule}, {"remove", "/main/lab"},
	} {
		c.must(3, append([]string{"export"}, change...)...)
		for version, k := range clients {
			if got := k.run(testtier.Guard, "echo >/tmp/ask; cat /tmp/answer"); got != "same" {
				t.Errorf("NFSv%s after export %v: %s", version, change, got)
			}
		}
	}
}
