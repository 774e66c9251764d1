package segment

import (
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/datastore/checksum"
)

func TestSmallPutOvertakesBulk(t *testing.T) {
	s := open(t, vfs.NewMem(), func(o *Options) { o.SegmentSize = 4 * minBulk })
	defer mustClose(t, s)
	written := s.admitWrite(bulkWindow - 1)
	large, result := make([]byte, minBulk), make(chan error, 1)
	go func() { result <- s.Put(bg, key(1), Meta{}, checksum.Sums(nil).Append(large), large) }()
	for len(result) == 0 && s.bulk.TryAcquire(0) { // until the put waits
		runtime.Gosched()
	}
	mustPut(t, s, 2)
	if len(result) > 0 {
		t.Error("a large put exceeded the window")
	}
	written()
	if err := <-result; err != nil {
		t.Error(err)
	}
}
