package faulttest

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestWriterReadsItsHole writes a sparse file, closes it, and opens it for reading. Its writer has no WRITE
// in flight, and must not wait at the hole. Another client cannot know that, and waits.
func TestWriterReadsItsHole(t *testing.T) {
	single(t, func(c *testCluster) {
		w := newEmptyWorld(c, 3)
		defer w.unmount()
		w.mkdir("sparse")
		writer, other := w.nfsOf(c.machines[0]), w.nfsOf(c.machines[1])
		f, err := writer.CreateFile(w.ctx(), w.handle(writer, inMain("sparse")), "f", 0o644)
		w.must(err)
		_, err = f.Write(w.ctx(), 2<<20, []byte("x"), proto.Unstable)
		w.must(err)
		w.must(f.Close(w.ctx()))
		time.Sleep(200 * time.Millisecond) // the close is recorded in a batch

		waits := func(nfs *client.Client) bool {
			f, _, err := nfs.OpenFH(w.ctx(), f.FH(), proto.ShareAccessRead)
			w.must(err)
			began := time.Now()
			_, _, err = f.Read(w.ctx(), 0, make([]byte, 4096))
			w.must(err)
			return time.Since(began) >= time.Second
		}
		if waits(writer) {
			c.fail("the writer has waited for a WRITE")
		}
		if !waits(other) {
			c.fail("another client has not waited for a WRITE")
		}
	})
}
