package faulttest

import (
	"bytes"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestEpochInOrder reads an imported dataset in sorted order. The node must fetch files before the client asks
// for them. The bucket then fails and a cache home dies during that read-ahead, and each file must still be right.
func TestEpochInOrder(t *testing.T) {
	scenario(t, "faults", testtier.Seed(t), func(c *testCluster) {
		const files, calm = 96, 16
		w := newEmptyWorld(c, 3)
		defer w.unmount()
		w.mkdir("sets")
		const dir = "sets/a"
		e := &entry{files: map[string]*file{}, dataset: &dataset{prefix: sourcePrefix + "a/"}}
		w.live[dir] = e
		for i := range files {
			name := fmt.Sprintf("%03d", i)
			e.files[name] = &file{data: bytes.Repeat([]byte(name), 8<<10), imported: true} // a full window fits the small cache
			w.bucket.Set(e.dataset.prefix+name, e.files[name].data)
		}
		w.beginImport(dir, false)
		w.awaitWell()

		nfs, names := w.nfsOf(c.machines[0]), sortedKeys(e.files)
		read := func(names []string) {
			for _, name := range names {
				data, err := w.readAll(nfs, w.handle(nfs, inMain(path.Join(dir, name))))
				w.must(err)
				if !bytes.Equal(data, e.files[name].data) {
					c.fail("%s has wrong contents", name)
				}
			}
		}
		before := w.bucket.Count(objstore.OpRead)
		read(names[:calm])
		time.Sleep(2 * requestTime) // the bucket counts a request only when it arrives
		if fetched := w.bucket.Count(objstore.OpRead) - before; fetched <= calm {
			c.fail("reading %d files has fetched only %d objects", calm, fetched)
		}
		c.machines[2].kill()
		read(names[calm : 2*calm])
		w.bucket.failFor(2*time.Second, bucketFault{op: objstore.OpRead, percent: 30, err: errOutage})
		read(names[2*calm:])
		c.machines[2].start()
	})
}
