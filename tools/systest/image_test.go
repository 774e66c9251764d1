package systest

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// imageShell starts a script that uses images in the volume main.
func imageShell() string {
	return "cd /mnt/nfs/main; hawser=/mnt/host" + hawser + `
		refused() { want=$1; shift; if "$@" 2>/tmp/error; then return 1; fi; grep -q "$want" /tmp/error || { cat /tmp/error; return 1; }; }
		released() { while test -n "$(losetup)"; do sleep 0.1; done; if grep hawser- /proc/mounts; then return 1; fi; }
		`
}

// oddTree writes a source with unusual entries to /tmp/source. Its directory many needs several
// blocks, and has files of the sizes at which their layout in an image changes.
const oddTree = `python3 - <<'END'
import os
os.mkdir("/tmp/source"); os.chdir("/tmp/source")
def write(path, data):
    os.makedirs(os.path.dirname(path) or b".", exist_ok=True)
    with open(path, "wb") as f: f.write(data)
for name in [b"-", b" ", b"!", b"+/a", b"...", b".wh.a", b"a", b"a.d/a", b"a:b,c\\", b"line\nbreak", b"\xff\xfe/\x80", b"n" * 255, b"deep/" * 40 + b"f"]:
    write(name, name)
for i, size in enumerate([0, 1, 31, 32, 33, 4031, 4032, 4033, 4064, 4095, 4096, 4097, 70000] * 8):
    write(b"many/%0100d" % i, os.urandom(size))
write(b"sparse", b"start"); os.truncate("sparse", 3 << 20)
write(b"private/secret", b"secret"); os.chown("private/secret", 100000, 100001); os.chmod("private/secret", 0o4640)
os.chmod("private", 0o1755); os.utime("a", ns=(0, 0)); os.mkdir("void")
os.link("a", "hard"); os.symlink("a.d/a", "link"); os.symlink("x/" * 2000, "long"); os.symlink("/nowhere", "dangling")
END
`

// describeTree defines a function that prints a digest of the attributes and contents of a tree.
const describeTree = `describe() (
			cd $1
			{ find . -printf '%p %M %U %G %T@ %l\0' | LC_ALL=C sort -z; find . -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum; } | md5sum
		)
		`

// TestImageMount packs a tree through one node, and mounts its images through another as the
// manual says. The kernel must show the source's names, attributes and contents.
func TestImageMount(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	writer, reader := c.client(1, "512M"), c.client(2, "512M")
	limit, shell := 5*testtier.Guard, imageShell()+describeTree
	writer.run(limit, c.mountCommand(1, "vers=4.2")+"\n"+oddTree)
	want := writer.run(limit, shell+`
		$hawser dataset pack /tmp/source one --format erofs >/dev/null
		$hawser dataset pack /tmp/source several --format erofs --shard-size 256KiB >/dev/null
		for image in one/*.erofs several/*.erofs; do fsck.erofs --extract $image; done
		describe /tmp/source`)
	c.must(1, "dataset", "seal", "/main/several")

	reader.run(limit, c.mountCommand(2, "vers=4.2,ro,nconnect=8,nocto,actimeo=3600")+"; modprobe -d /run/kmod loop")
	for images, kind := range map[string]string{"one": "erofs", "several": "overlay"} {
		got := reader.run(limit, shell+"images="+images+" kind="+kind+`
			refused "needs root" setpriv --reuid 1000 $hawser dataset mount $images /tmp/images
			$hawser dataset mount $images /tmp/images | grep -q "mounted 123 files"
			refused "already mounted" $hawser dataset mount $images /tmp/images
			grep -q " /tmp/images $kind ro,nosuid,nodev" /proc/mounts
			test "$(losetup --noheadings --raw --output DIO | uniq)" = 1
			refused "Read-only" touch /tmp/images/new
			refused "Permission denied" setpriv --reuid 1000 cat /tmp/images/private/secret
			describe /tmp/images
			umount /tmp/images; released`)
		if got != want {
			t.Errorf("%s: the mounted tree has the digest %q, want %q", images, got, want)
		}
	}

	t.Log("a pack that fills its disk cannot be mounted, and resumes")
	got := writer.run(limit, shell+`
		modprobe -d /run/kmod loop
		mkdir /tmp/small; mount -t tmpfs -o size=1M tmpfs /tmp/small
		pack="$hawser dataset pack /tmp/source /tmp/small --format erofs --shard-size 256KiB --jobs 1"
		refused "no space left" $pack
		refused "has no index.json" $hawser dataset mount /tmp/small /tmp/images
		mount -o remount,size=16M /tmp/small
		$pack
		diff -r several /tmp/small`)
	if !strings.Contains(got, "reused") {
		t.Errorf("the second run reused no image:\n%s", got)
	}

	t.Log("the largest number of images can be mounted")
	writer.run(limit, shell+`
		mkdir /tmp/500; for i in $(seq 500); do echo $i >/tmp/500/$i; done
		$hawser dataset pack /tmp/500 /tmp/500.images --format erofs --shard-size 4KiB | grep "500 images"
		$hawser dataset mount /tmp/500.images /tmp/images
		diff -r /tmp/500 /tmp/images
		umount /tmp/images; released`)
}

// TestImageCalls counts the NFS calls of a first epoch on a client that has not seen the files.
// Each file of an image must cost one READ, and a small share of the reads of its metadata.
func TestImageCalls(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	writer, reader := c.client(1, "512M"), c.client(2, "512M")
	limit := 5 * testtier.Guard
	writer.run(limit, c.mountCommand(1, "vers=4.2")+"; "+imageShell()+`
		modprobe -d /run/kmod loop
		$hawser bench train . --workloads image --files 5 --compute 0 --direct
		released; test -z "$(ls)"
		$hawser bench train data --prepare --workloads image --files 300 --sample-size 16KiB`)
	c.must(1, "dataset", "seal", "/main/data")
	out := reader.run(limit, c.mountCommand(2, "vers=4.2,ro,nconnect=8,nocto,actimeo=3600")+"; "+imageShell()+`
		modprobe -d /run/kmod loop
		$hawser bench train data --epochs 2 --compute 0 -o json
		released`)
	var report struct {
		Workloads [1]struct {
			Epochs [2]struct {
				PerFile float64 `json:"calls_per_file"`
				Calls   map[string]int
			}
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	image := report.Workloads[0].Epochs
	t.Logf("the epochs: %+v", image)
	if image[0].PerFile < 1 || image[0].PerFile > 1.1 || image[1].PerFile > 0.1 {
		t.Errorf("got the epochs %+v, want 1 to 1.1 calls per file, and then nearly none", image)
	}
}
