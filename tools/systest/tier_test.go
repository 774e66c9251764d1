package systest

import (
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestColdTier follows files to MinIO and back, through an outage, a crash, a corrupt
// object, an export and a recovery.
func TestColdTier(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2, withEnv(t, "HAWSER_EC_EVERY=200ms", "HAWSER_STORE_FREE_DELAY=1s"))
	s3 := c.addRemote()
	succeeds := func(args, want string) {
		t.Helper()
		got := c.must(1, strings.Fields(args)...)
		if t.Logf("%s\n%s", args, got); !strings.Contains(got, want) {
			t.Errorf("%s: want %q in the output", args, want)
		}
	}
	fails := func(args, want string) {
		t.Helper()
		if _, err := c.admin(1, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want the error %q", args, err, want)
		}
	}
	const size = 1 << 20
	awaitBucket := func(files int64) (objects []objstore.Info) {
		t.Helper()
		c.wait(testtier.Guard, "the bucket", func() (err error) {
			var page objstore.Page
			page, err = s3.Store.List(t.Context(), "", objstore.Position{}, objstore.MaxPage)
			objects = page.Objects
			var total int64
			for _, o := range objects {
				total += o.Size
			}
			if err == nil && total != files*size {
				err = fmt.Errorf("it has %d bytes, want %d", total, files*size)
			}
			return err
		})
		return objects
	}
	c.must(1, "volume", "create", "scratch")
	writer, reader := c.client(1, "256M"), c.client(2, "256M")
	reader.run(testtier.Guard, c.mountCommand(2, "vers=4.2"))
	const write = "dd if=/tmp/data bs=1M oflag=direct 2>/dev/null of=/mnt/nfs/"
	sum := writer.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+"; head -c 1048576 /dev/urandom >/tmp/data; mkdir /mnt/nfs/main/old; "+
		"for f in main/old/a main/old/b main/hot; do "+write+"$f; done; md5sum </tmp/data")[:32]
	intact := func(out string, err error) {
		t.Helper()
		if err != nil || !strings.HasPrefix(out, sum) {
			t.Fatalf("got %q, %v; want the checksum %s", out, err, sum)
		}
	}

	fails("class set /main/old remote=typo", "typo")
	fails("class set /main/old remote_after=1d", "needs remote=")
	succeeds("class set /main/old remote=lake --convert", "2.0 MiB converted")
	succeeds("file /main/old/a --verify", "offloaded")
	succeeds("check --data", "checked in remotes")
	fails("remote remove lake", "main")
	objects := awaitBucket(2)

	// During an outage, cold reads wait and everything else works.
	s3.Stop()
	reader.run(testtier.Guard, "md5sum /mnt/nfs/main/old/a >/tmp/sum 2>&1 &")
	c.waitOutput(1, "lake", "health")
	intact(reader.try(testtier.Guard, "md5sum /mnt/nfs/main/hot"))
	succeeds("class set /scratch remote=lake remote_after=1s", "remote=lake remote_after=1s")
	writer.run(testtier.Guard, write+"scratch/new")
	succeeds("check", "NOT CHECKED")
	c.killAll(1, 3)
	c.start(1)
	c.start(3)
	s3.Restart()
	intact(reader.try(testtier.Guard, "until [ -s /tmp/sum ]; do sleep 0.1; done; cat /tmp/sum"))
	awaitBucket(3)
	c.must(1, "volume", "delete", "scratch", "--now", "--yes")
	awaitBucket(2)

	flipBits := func() {
		for _, o := range objects {
			data, err := objstore.ReadAll(t.Context(), s3.Store, o.Key, size)
			if err == nil {
				data[0] ^= 1
				_, err = objstore.PutBytes(t.Context(), s3.Store, o.Key, data)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	flipBits()
	if out, err := reader.try(testtier.Guard, "cat /mnt/nfs/main/old/b >/dev/null"); err == nil {
		t.Errorf("read a corrupt object: %s", out)
	}
	fails("check --data", "does not match its checksum")
	flipBits()
	succeeds("class set /main/old remote=none --convert", "2.0 MiB converted")
	awaitBucket(0)
	intact(reader.try(testtier.Guard, "md5sum /mnt/nfs/main/old/b"))

	succeeds("class set /main/old remote=lake --convert", "2.0 MiB converted")
	c.killAll(1, 2, 3)
	to := filepath.Join(t.TempDir(), "export")
	c.must(1, "data", "export", c.path(1, "hawser.yaml"), "--volume", "main", "--to", to)
	data, err := os.ReadFile(filepath.Join(to, "old", "a"))
	intact(fmt.Sprintf("%x", md5.Sum(data)), err)
	c.must(1, "cluster", "recover", "--yes")
	c.start(1)
	c.waitOutput(1, "verified", "file", "/main/old/b", "--verify")
}
