package vfs

import (
	"context"
	"fmt"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// An ObjectReader reads the blobs that are in object storage, and verifies large imported objects as they
// are read. *tier.FirstReads implements it.
type ObjectReader interface {
	// ReadObject fills dst from offset off of a blob. It fails with EAGAIN if the remote is
	// unavailable, ENOBLOB if the blob may have moved, and EIO if the object is unusable.
	// It must bound the time that it takes.
	ReadObject(ctx context.Context, o *volume.Object, off uint32, dst []byte) error
	// ObserveRead receives the bytes that were read from offset off of a blob without checksums.
	// It must not keep data. Its error, which is EIO if the object is corrupt, fails the read.
	ObserveRead(ctx context.Context, v cluster.VolumeID, blob cluster.BlobID, o *volume.Object, off uint32, data []byte) error
}

// objectLoader returns the function that loads parts of a remote blob.
func (l *blobLoader) objectLoader(s *segment) blobcache.Load {
	o := s.object
	return func(ctx context.Context, dst []byte, off uint32) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(l.base, cancel)()
		return l.gates.of(o.Remote).observe(func() error { return l.readObject(ctx, o, off, dst) })
	}
}

// limited applies the limit of a remote to a load of s, if that goes straight to one.
func (l *blobLoader) limited(s *segment, load blobcache.Load) blobcache.Load {
	if s.object == nil || s.home != "" {
		return load
	}
	return l.gates.of(s.object.Remote).limit(load)
}

// verifyImport shows a loaded part of a blob to the ObjectReader, when a client first reads its
// frame. The ObjectReader thus sees all of a file that this node's clients read, whoever has fetched it.
func (l *blobLoader) verifyImport(ctx context.Context, blob cluster.BlobID, p *blobcache.Part) error {
	if !volume.WasImported(blob) {
		return nil
	}
	return p.Inspect(func(off uint32, data []byte) error {
		located := []segment{{blob: blob}}
		locate(l.View, located) // a blob that is gone has no object
		switch o := located[0].object; {
		case o == nil || !o.Imported() || len(o.Sums) > 0 || wholeObject(o):
			return nil
		case o.Corrupt:
			return cluster.EIO
		default:
			return l.cfg.Objects.ObserveRead(ctx, l.ID, blob, o, off, data)
		}
	})
}

// prefetchWhole starts to load all of a segment's blob, and returns true, if that is a whole object
// of which the segment alone would need several loads or only a part.
func (l *blobLoader) prefetchWhole(user ioqueue.User, s *segment) bool {
	if s.object == nil || !wholeObject(s.object) || s.n == s.blobLen && s.n <= blobcache.Frame {
		return false
	}
	l.prefetchRemote(user, s)
	return true
}

// await returns the bytes of a part of s.
func (l *blobLoader) await(ctx context.Context, s *segment, p *blobcache.Part) ([]byte, error) {
	if !p.Ready() {
		if remote := l.remoteOf(s); remote != 0 {
			return l.gates.of(remote).wait(ctx, p)
		}
	}
	return p.Wait(ctx)
}

// remoteOf returns the remote of a segment's blob, or 0. The segment need not be located.
func (l *blobLoader) remoteOf(s *segment) cluster.RemoteID {
	switch {
	case s.object != nil:
		return s.object.Remote
	case s.blob == 0 || s.members != nil:
		return 0
	}
	b, _ := l.View.Blob(s.blob)
	return b.Remote
}

// prefetchRemote loads a remote segment in the background, with one request for all its
// frames, if the remote has capacity for that.
func (l *blobLoader) prefetchRemote(user ioqueue.User, s *segment) {
	if wholeObject(s.object) {
		s = &segment{n: s.blobLen, blob: s.blob, blobLen: s.blobLen, object: s.object}
	}
	if !l.gates.of(s.object.Remote).failing() {
		l.prefetchSpan(user, s)
	}
}

// A spanLoader serves ascending loads of a blob, one at a time, with a single request:
// the first one that no cache can satisfy also fetches the rest, up to end.
type spanLoader struct {
	load       blobcache.Load
	start, end uint32
	buf        *bufpool.Buffer
	err        error
	fills      []func()
}

// newSpanLoader returns the loader of a located segment's blocks.
func newSpanLoader(s *segment, load blobcache.Load) *spanLoader {
	return &spanLoader{load: load, end: min(s.blobLen, (s.blobOff+s.n+blobcache.Block-1)/blobcache.Block*blobcache.Block)}
}

// collect takes a load that the cache starts, for run.
func (l *spanLoader) collect(fill func()) { l.fills = append(l.fills, fill) }

// run does the collected loads in the background, and then releases their turn.
func (l *spanLoader) run(tasks *sync.WaitGroup, t *turn) {
	if len(l.fills) == 0 {
		t.release()
		return
	}
	tasks.Go(func() {
		defer t.release()
		for _, fill := range l.fills {
			fill()
		}
		l.buf.Release()
	})
}

func (l *spanLoader) fill(ctx context.Context, dst []byte, off uint32) error {
	if l.buf == nil {
		if off+uint32(len(dst)) == l.end {
			return l.load(ctx, dst, off)
		}
		l.start, l.buf = off, bufpool.Get(int(l.end-off))
		l.err = l.load(ctx, l.buf.B, off)
	}
	copy(dst, l.buf.B[off-l.start:][:len(dst)])
	return l.err
}

// wholeObject reports whether a blob is known to be all of an imported object. It is then
// always fetched whole, because only that can be verified against its ETag.
func wholeObject(o *volume.Object) bool {
	return o.Imported() && o.Offset == 0 && o.Len < cluster.MaxBlob
}

// readObject fills dst from offset off of a remote blob. Concurrent reads of parts of a
// whole object share one request.
func (l *blobLoader) readObject(ctx context.Context, o *volume.Object, off uint32, dst []byte) error {
	if !wholeObject(o) || len(dst) == int(o.Len) {
		return l.cfg.Objects.ReadObject(ctx, o, off, dst)
	}
	key := fmt.Sprintf("%q %q %d %v %v", o.Key, o.ETag, o.Len, o.Sums, o.Corrupt) // another import may be unverified
	data, err, _ := l.gates.of(o.Remote).whole.Do(key, func() (any, error) {
		data := make([]byte, o.Len)
		return data, l.cfg.Objects.ReadObject(ctx, o, 0, data)
	})
	copy(dst, data.([]byte)[off:])
	return err
}
