package systest

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// addKey generates a key and adds it through node 1. It returns the key's file.
func (c *testCluster) addKey(name string) string {
	c.t.Helper()
	file := filepath.Join(c.dir, name+".key")
	c.must(1, "key", "generate", file)
	c.must(1, "key", "add", name, file)
	return file
}

// wantNowhere fails if an object or a file of the nodes' metadata contains one of the texts.
func (r testRemote) wantNowhere(inBucket, inNodes []string) {
	t := r.c.t
	t.Helper()
	search := func(name string, data []byte, texts []string) {
		for _, text := range texts {
			if bytes.Contains(data, []byte(text)) {
				t.Errorf("%s contains %q", name, text)
			}
		}
	}
	for o, err := range objstore.All(t.Context(), r.Store, "", "") {
		var data []byte
		if err == nil {
			data, err = objstore.ReadAll(t.Context(), r.Store, o.Key, o.Size)
		}
		if err != nil {
			t.Fatal(err)
		}
		search(o.Key, data, inBucket)
	}
	for _, pattern := range []string{"*.log", "groups/0/log/wal/*", "groups/0/state/*/*"} {
		files, _ := filepath.Glob(r.c.path(1, "data/"+pattern))
		if len(files) == 0 {
			t.Errorf("node 1 has no file %s", pattern)
		}
		for _, name := range files {
			data, _ := os.ReadFile(name) // it may be gone
			search(name, data, inNodes)
		}
	}
}

// Two clients on two nodes use encrypted cold data and backups, while the keys are rotated.
func TestEncryption(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := commands{startSecureCluster(t, 3, 2, withEnv(t, "HAWSER_EC_EVERY=200ms", "HAWSER_STORE_FREE_DELAY=1s"))}
	c.succeeds("export add / *(rw,no_root_squash)", "")
	s3 := c.addRemote()
	first := c.addKey("first")
	c.fails("key generate "+first, "exists")
	c.fails("key add second "+s3.CredentialsFile, "not a Hawser key")
	c.fails("key add again "+first, "under the name first")
	c.succeeds("backup create /main lake:plain --every 1h", "complete")
	c.fails("backup create /main lake:plain --key first", "cannot be converted")
	c.fails("remote set lake --key first", `"lake:plain"`)
	c.succeeds("backup cancel lake:plain", "stopped")
	c.succeeds("remote set lake --key first", "encrypted with key first")
	c.fails("lifecycle set /main --match step-* --copy-to lake:copies", "never encrypted")

	writer, reader := c.client(1, "256M"), c.client(2, "256M")
	reader.run(testtier.Guard, c.mountCommand(2, "vers=4.2"))
	sum := writer.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+`; mkdir /mnt/nfs/main/old; cd /mnt/nfs/main/old
		yes telling-content | head -c 5000000 >telling-name; cp --reflink=never telling-name /tmp/x; cp /tmp/x unread; md5sum </tmp/x; cd`)[:32]
	intact := func(path string) {
		t.Helper()
		if got := reader.run(testtier.Guard, "md5sum /mnt/nfs/"+path); !strings.HasPrefix(got, sum) {
			t.Fatalf("%s has the checksum %s, want %s", path, got, sum)
		}
	}
	c.succeeds("class set /main/old remote=lake --convert", "converted")
	c.succeeds("file /main/old/unread", "encrypted with key first")
	intact("main/old/telling-name")

	// Clients keep writing during a rotation of the node keys.
	writer.run(testtier.Guard, "(set -e; while [ ! -e /tmp/stop ]; do echo x | dd of=/mnt/nfs/main/busy conv=fsync 2>/dev/null; sleep 0.2; done; touch /tmp/ok) >/dev/null 2>&1 &")
	if before, after := c.succeeds("cert status", "n3"), c.succeeds("cert rotate", "n3"); strings.Contains(after, strings.Fields(before)[9]) {
		t.Error("the CA is unchanged")
	}
	writer.run(testtier.Guard, "touch /tmp/stop; until [ -e /tmp/ok ]; do sleep 0.1; done")

	// An altered object gives EIO, and health names it.
	flipBits := func() {
		for o, err := range objstore.All(t.Context(), s3.Store, "hawser-tier/", "") {
			var data []byte
			if err == nil {
				data, err = objstore.ReadAll(t.Context(), s3.Store, o.Key, o.Size)
			}
			if err != nil {
				t.Fatal(err)
			}
			data[100] ^= 1
			s3.put(o.Key, data)
		}
	}
	flipBits()
	if out, err := reader.try(testtier.Guard, "cat /mnt/nfs/main/old/unread >/dev/null"); err == nil {
		t.Errorf("read an altered object: %s", out)
	}
	c.waitOutput(3, "fails authentication", "health")
	flipBits()

	c.succeeds("backup create /main lake:vault --every 1h", "encrypted with key first")
	second := c.addKey("second")
	c.succeeds("remote set lake --key second", "")
	c.succeeds("backup create /main lake:vault --key second", "incremental")
	c.fails("key remove first", "cold data of volume main")
	c.succeeds("cluster dump", "key: second")
	c.succeeds("backup cancel lake:vault --forget", "")
	c.succeeds("remote set lake --key none", "")
	c.succeeds("key remove second", "removed")
	c.fails("backup restore lake:vault /back", "hawser key add")
	c.succeeds("key add renamed "+second, "added")
	c.fails("backup restore lake:plain /back --key renamed", "not encrypted")
	c.succeeds("backup restore lake:vault /main/back --path /main/old --key renamed", "restored")
	intact("main/back/unread")
	c.succeeds("backup verify lake:vault", "backups intact: 2")
	c.succeeds("backup verify lake:plain", "backups intact: 1")
	text, err := os.ReadFile(first)
	if err != nil {
		t.Fatal(err)
	}
	s3.wantNowhere([]string{"telling"}, []string{s3.SecretKey, string(text[len(text)-40 : len(text)-1])})
	writer.run(testtier.Guard, "umount /mnt/nfs")
	reader.run(testtier.Guard, "umount /mnt/nfs")

	// The offline tools use the node's key, or else the administrator's files.
	c.killAll(1, 2, 3)
	export := func(flags string) {
		t.Helper()
		to := t.TempDir()
		c.succeeds(fmt.Sprintf("data export %s --volume main --path /old --to %s %s", c.path(1, "hawser.yaml"), to, flags), "2 files complete")
		if data, err := os.ReadFile(filepath.Join(to, "unread")); err != nil || fmt.Sprintf("%x", md5.Sum(data)) != sum {
			t.Errorf("the exported file differs (error: %v)", err)
		}
	}
	export("")
	if err := os.Remove(c.path(1, "data/node.key")); err != nil {
		t.Fatal(err)
	}
	export("--key-file " + first + " --credentials-file " + s3.CredentialsFile)
}

// TestAgainstPlainBackup compares full backups of HAWSER_COMPARE_MIB of data with and without a key,
// in a bucket and in a directory. It prints ratios and judges none.
func TestAgainstPlainBackup(t *testing.T) {
	runs := compareRuns(t)
	mib, err := strconv.Atoi(cmp.Or(os.Getenv("HAWSER_COMPARE_MIB"), "512"))
	if err != nil || mib < 1 {
		t.Fatal("HAWSER_COMPARE_MIB must be a positive number")
	}
	dir := t.TempDir()
	c := startComparedCluster(t, 1, 1, withEnv(t, "HAWSER_BACKUP_DIRECTORIES="+dir))
	s3 := c.addRemote()
	c.must(1, "remote", "set", "lake", "--rate", "0")
	c.addKey("vault")
	c.client(1, "256M").run(10*time.Minute, c.mountCommand(1, "vers=4.2")+fmt.Sprintf(`; head -c 1048576 /dev/urandom >/tmp/data
		for i in $(seq %d); do cat /tmp/data; done >/mnt/nfs/main/data; umount /mnt/nfs`, mib))
	for name, root := range map[string]string{"bucket": "lake:", "directory": dir + "/"} {
		t.Run(name, func(t *testing.T) {
			flags := map[string][]string{"encrypted": {"--key", "vault"}}
			comparison{runs, []contender{{"encrypted", ""}}, []contender{{"plain", ""}}}.run(t, func(s contender) rates {
				out := c.must(1, append([]string{"backup", "create", "/main", root + s.name, "--rate", "1TiB", "-o", "json"}, flags[s.name]...)...)
				job := decodeJSON[struct{ Last struct{ Time time.Time } }](t, out[strings.Index(out, "{"):]) // after the lines of progress
				// The command polls, so it ends up to a second after the job.
				type event struct {
					Time    time.Time
					Message string
				}
				var finished time.Time
				for _, e := range decodeJSON[struct{ Events []event }](t, c.must(1, "events", "--kind", "backup", "-o", "json")).Events {
					if e.Message == "backup finished" {
						finished = e.Time
					}
				}
				rate := float64(mib) / finished.Sub(job.Last.Time).Seconds()
				c.must(1, "backup", "cancel", root+s.name, "--forget")
				for o, err := range objstore.All(t.Context(), s3.Store, "", "") {
					if err != nil || s3.Store.Delete(t.Context(), o.Key) != nil {
						t.Fatalf("failed to empty the bucket: %v", err)
					}
				}
				if err := os.RemoveAll(filepath.Join(dir, s.name)); err != nil {
					t.Fatal(err)
				}
				return rates{"MiB/s": rate}
			})
		})
	}
}
