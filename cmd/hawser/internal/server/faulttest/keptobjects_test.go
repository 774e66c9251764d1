package faulttest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs/tier"
)

// largeContents is too large to be stored with the metadata.
var largeContents = bytes.Repeat([]byte("data"), 25_000)

// writeCold creates a directory with the file f, which holds largeContents, and waits until that is in the cold tier.
// It returns the keys of the new objects.
func (w *world) writeCold(dir string) (keys []string) {
	earlier := w.bucket.keysBelow(tier.Root)
	w.mkdir(dir)
	administer(w, w.admin().SetClass, api.Class{Path: inMain(dir), Remote: remoteName, RemoteAfter: "1s"})
	w.must(w.write(dir+"/f", 0, largeContents))
	w.await(func() string {
		keys = slices.DeleteFunc(w.bucket.keysBelow(tier.Root), func(key string) bool { return slices.Contains(earlier, key) })
		if len(keys) == 0 {
			return dir + " has no cold object"
		}
		return ""
	})
	w.run(2 * time.Second) // for the upload's commit
	return keys
}

// awaitObjectsGone waits until the bucket has none of keys.
func (w *world) awaitObjectsGone(keys []string) {
	w.await(func() string {
		for _, key := range keys {
			if _, ok := w.bucket.Get(key); ok {
				return "the object " + key + " remains"
			}
		}
		return ""
	})
}

// TestImportedObjectsStay imports objects with and without a copy, from the remote that also holds the cold tier.
// It refreshes the imports, and then overwrites and removes their files. Until the cold object of a file that
// was removed last is gone, no request may write or delete below the imported prefix.
func TestImportedObjectsStay(t *testing.T) {
	scenario(t, "one", testtier.Seed(t), func(c *testCluster) {
		w := newEmptyWorld(c, 1)
		defer w.unmount()
		w.bucket.SetFault(func(r objtest.Request) error {
			changes := r.Op == objstore.OpPut || r.Op == objstore.OpDelete
			if changes && strings.HasPrefix(r.Key, sourcePrefix) {
				c.t.Errorf("the bucket got the request %+v", r)
			}
			return nil
		})
		cold := w.writeCold("cold")
		for _, dir := range []string{"linked", "copied"} {
			prefix := sourcePrefix + dir + "/"
			req := api.ImportRequest{Source: remoteName + ":" + prefix, FilePath: api.NewFilePath(inMain(dir)), Copy: dir == "copied"}
			w.bucket.Set(prefix+"overwritten", largeContents)
			for _, replaced := range [][]byte{largeContents, largeContents[1:]} {
				w.bucket.Set(prefix+"replaced", replaced)
				administer(w, w.admin().BeginImport, req)
				w.await(func() string {
					if d := administer(w, w.admin().Dataset, inMain(dir)); d.Import.Phase != importer.Done || d.State != api.DatasetSealed {
						return fmt.Sprintf("the import to %s is unfinished: %s, %+v", dir, d.State, d.Import)
					}
					return ""
				})
				req.Refresh = true
			}
			administer(w, w.admin().Unseal, api.UnsealRequest{Path: inMain(dir)})
			w.retry("a write after the unsealing", func() error { return w.write(dir+"/overwritten", 0, largeContents[1:]) })
			w.must(w.remove(dir + "/overwritten"))
			w.must(w.remove(dir + "/replaced"))
		}
		w.must(w.remove("cold/f"))
		w.awaitObjectsGone(cold)
		if keys := w.bucket.keysBelow(sourcePrefix); len(keys) != 4 {
			c.fail("of the 4 imported objects, the bucket has %q", keys)
		}
	})
}

// TestColdObjectsStayAfterRecovery has a cold file from before `cluster recover`, and another from after it.
// The older file must be readable. When both files are removed, only the newer file's objects may be deleted.
func TestColdObjectsStayAfterRecovery(t *testing.T) {
	scenario(t, "one", testtier.Seed(t), func(c *testCluster) {
		w := newEmptyWorld(c, 1)
		defer w.unmount()
		older := w.writeCold("older")
		w.closeSessions()
		c.recoverFrom(c.machines[0])
		clear(w.verifiers)
		w.awaitWell()

		reads := w.bucket.Count(objstore.OpRead)
		var got []byte
		w.retry("a read after the grace period", func() (err error) {
			got, err = w.readAll(w.nfs(), w.handle(w.nfs(), inMain("older/f")))
			return err
		})
		if !bytes.Equal(got, largeContents) || w.bucket.Count(objstore.OpRead) == reads {
			c.fail("the older file has other contents, or was not read from the bucket")
		}
		newer := w.writeCold("newer")
		w.must(w.remove("older/f"))
		w.must(w.remove("newer/f"))
		w.skipHour() // the new leader also lists the bucket for unused objects
		w.awaitObjectsGone(newer)
		w.run(10 * time.Second)
		if got := w.bucket.keysBelow(tier.Root); !slices.Equal(got, older) {
			c.fail("the bucket has %q, want %q", got, older)
		}
	})
}
