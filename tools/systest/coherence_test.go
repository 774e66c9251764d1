package systest

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// In these Python programs, a and b are one directory mounted through two nodes. A shell
// would be too slow between the steps to catch a stale answer.
const coherencePrelude = `
import errno, fcntl, os, sys, threading, time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
a, b = map(Path, sys.argv[1:])
a.mkdir()
def expect(what, got, want):
    assert got == want, f"{what}: got {got!r}, want {want!r}"
`

var coherenceCases = []struct{ name, program string }{
	{"rename publishes a file", `
def publish(text):
    fd = os.open(a/"tmp", os.O_CREAT | os.O_WRONLY)
    os.write(fd, text.encode())
    os.fsync(fd)
    os.close(fd)
    (a/"tmp").rename(a/"f")
for i in range(40):
    publish(str(i))
    expect("content", (b/"f").read_text(), str(i))
with open(b/"f") as old:
    publish("next")
    expect("content while the old file is open", (b/"f").read_text(), "next")
    expect("content of the old file", old.read(), "39")`},
	{"programs that open a replaced name at once get the new file", `
def read(path):
    barrier.wait()
    return path.read_text()
barrier = threading.Barrier(8)
(a/"f").write_text("first")
with ThreadPoolExecutor(8) as pool:
    for i in range(20):
        with open(b/"f") as old:
            (a/"tmp").write_text(str(i))
            (a/"tmp").rename(a/"f")
            expect("contents", list(pool.map(read, [b/"f"] * 8)), [str(i)] * 8)`},
	{"a file that another node renames can be reopened by descriptor", `
(a/"f").write_text("kept")
with open(b/"f") as f:
    (a/"f").rename(a/"f.old")
    (a/"f").write_text("new")
    expect("content", Path(f"/proc/self/fd/{f.fileno()}").read_text(), "kept")`},
	{"a removed file can be reopened by descriptor", `
(a/"f").write_text("kept")
with open(a/"f") as f:
    (a/"f").unlink()
    expect("content", Path(f"/proc/self/fd/{f.fileno()}").read_text(), "kept")`},
	{"a tree with open files can be removed", `
(a/"d").mkdir()
with open(a/"d"/"f", "w+") as f, open(a/"d"/"g", "w") as locked:
    fcntl.flock(locked, fcntl.LOCK_EX)
    f.write("kept")
    for name in "fg":
        (a/"d"/name).unlink()
    expect("names", os.listdir(a/"d") + os.listdir(b/"d"), [])
    (a/"d").rmdir()
    os.fchmod(f.fileno(), 0o600)
    f.seek(0)
    expect("content", f.read(), "kept")
    expect("mode", os.fstat(f.fileno()).st_mode & 0o777, 0o600)
    expect("reopened content", Path(f"/proc/self/fd/{f.fileno()}").read_text(), "kept")
    expect("links", os.fstat(locked.fileno()).st_nlink, 1)`},
	{"descriptors of a file that another node replaces keep working", `
(a/"f").write_text("old")
with open(b/"f", "r+") as f:
    fcntl.flock(f, fcntl.LOCK_EX)
    (a/"tmp").write_text("new")
    (a/"tmp").rename(a/"f")
    for mode in 0o600, 0o640:
        os.fchmod(f.fileno(), mode)
        try:
            expect("mode", os.fstat(f.fileno()).st_mode & 0o777, mode)
        except OSError as e:  # that kernel itself refuses a file without links
            assert e.errno == errno.ESTALE and os.uname().release.startswith("6.1."), e
        expect("content", os.pread(f.fileno(), 9, 0), b"old")
        fcntl.flock(f, fcntl.LOCK_UN)
        fcntl.flock(f, fcntl.LOCK_SH)`},
	{"a waiter gets the lock of a removed file, and notices the removal", `
def begin(path):
    return os.open(path, os.O_RDWR | os.O_CREAT)
for i in range(5):
    name = f"lock{i}"
    holder, waiter = begin(a/name), begin(b/name)
    fcntl.flock(holder, fcntl.LOCK_EX)
    (a/name).unlink()
    os.close(holder)
    successor = begin(a/name)
    fcntl.flock(waiter, fcntl.LOCK_EX)
    locked = os.fstat(waiter)
    expect("links", locked.st_nlink, 0)
    assert locked.st_ino != (b/name).stat().st_ino, "the name still leads to the removed file"`},
	{"changes by name reach the file that another node has renamed into place", `
def publish(path):
    (path.parent/"tmp").write_text("x")
    (path.parent/"tmp").rename(path)
def now(path):
    with open(path) as f:
        return os.fstat(f.fileno())
for name, change, reached in (
    ("chmod", lambda p: p.chmod(0o444), lambda p: now(p).st_mode & 0o777 == 0o444),
    ("touch", lambda p: os.utime(p, (5, 5)), lambda p: now(p).st_mtime == 5),
    ("truncate", lambda p: os.truncate(p, 0), lambda p: now(p).st_size == 0),
    ("link", lambda p: os.link(p, f"{p}.link"), lambda p: now(p).st_nlink == 2),
    ("xattr", lambda p: os.setxattr(p, "user.a", b"1"), lambda p: "user.a" in os.listxattr(p)),
):
    (a/name).mkdir()
    publish(a/name/"f")
    (a/name/"f").stat()
    publish(b/name/"f")
    change(a/name/"f")
    assert reached(b/name/"f"), f"the {name} is lost"`},
	{"close publishes content and size", `
for size in range(1, 41):
    (a/"f").write_text("x" * size)
    expect("content", (b/"f").read_text(), "x" * size)
    if size == 20:
        kept_open = open(b/"f")
    (a/str(size)).write_text("x" * size)
    expect("size", (b/str(size)).stat().st_size, size)`},
	{"two nodes create one name with O_TRUNC", `
def create(path):
    with open(path, "w") as f:
        return os.fstat(f.fileno()).st_ino
with ThreadPoolExecutor(2) as pool:
    for i in range(100):
        expect("inode", *pool.map(create, (a/str(i), b/str(i))))`},
	{"a lock waiter on another node gets its turns", `
(a/"lock").touch()
turns = []
def worker(i):
    while len(turns) < 100:
        with open((a, a, a, b)[i]/"lock", "r+") as f:
            fcntl.flock(f, fcntl.LOCK_EX)
            turns.append(i)
            time.sleep(0.02)
with ThreadPoolExecutor(4) as pool:
    list(pool.map(worker, range(4)))
shares = [turns.count(i) for i in range(4)]
print("turns:", shares)
assert min(shares) >= 15, "want about 25 turns each"`},
}

// TestCoherence checks what a kernel client of one node sees of another node's client.
func TestCoherence(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.forbidWarnings()
	k := c.client(1, "512M")
	leader := c.leader(1) // the reader uses a follower, which can lag
	k.run(testtier.Guard, fmt.Sprintf("%s; mkdir /tmp/other; mount -t nfs4 -o vers=4.2 %s:/ /tmp/other",
		c.mountCommand(leader, "vers=4.2"), c.lab.HostAddr(leader%3+1)))
	for _, class := range testtier.Slice(t, 1, []string{"strict", "relaxed"}) {
		k.run(testtier.Guard, "mkdir /mnt/nfs/main/"+class)
		c.must(1, "class", "set", "/main/"+class, "consistency="+class)
		for i, x := range coherenceCases {
			t.Run(class+"/"+x.name, func(t *testing.T) {
				t.Log(k.of(t).run(testtier.Guard, fmt.Sprintf("/usr/bin/python3 - /mnt/nfs/main/%[1]s/%[2]d /tmp/other/main/%[1]s/%[2]d <<'END'%[3]s\nEND",
					class, i, coherencePrelude+x.program)))
			})
		}
	}
	k.run(testtier.Guard, "umount /mnt/nfs /tmp/other")
	c.check()
}
