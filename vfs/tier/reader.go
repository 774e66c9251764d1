package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// ErrChecksum means that a remote returned other bytes than those uploaded or verified.
var ErrChecksum = errors.New("the data does not match its checksum")

// ErrETag means that an imported object does not have the digest in its ETag, or its stored checksum.
var ErrETag = objstore.ErrCorrupt

// An Opener returns the store of a remote.
type Opener func(cluster.RemoteID) (objstore.Store, error)

// A Reader reads blobs, wherever they are. It is safe for concurrent use.
type Reader struct {
	Local placement.Reader // only Read uses it
	Open  Opener
	// Report, if not nil, is called for an object that is missing, changed or corrupt.
	Report func(cluster.RemoteID, error)
}

// Read fills dst from offset off of a blob. ENOBLOB can mean that the blob has just moved.
func (r Reader) Read(ctx context.Context, view volume.View, g cluster.VolumeID, id cluster.BlobID, off uint32, dst []byte) error {
	if b, _ := view.Blob(id); b.Remote != 0 {
		o, ok := view.Object(&b)
		if !ok {
			return cluster.ENOBLOB
		}
		return r.ReadObject(ctx, &o, off, dst)
	}
	at, err := adapter.Location(view, id)
	if err != nil {
		return err
	}
	return r.Local.Fill(ctx, g, at, off, dst)
}

// ReadObject fills dst from offset off of a remote blob, and fails as vfs.ObjectReader says.
// Its errors also wrap the store's.
func (r Reader) ReadObject(ctx context.Context, o *volume.Object, off uint32, dst []byte) error {
	if uint64(off)+uint64(len(dst)) > uint64(o.Len) {
		return cluster.EINVAL.Errorf("%d bytes at offset %d are outside a blob of %d bytes", len(dst), off, o.Len)
	}
	store, err := r.Open(o.Remote)
	switch {
	case err != nil:
	case o.Corrupt:
		err = fmt.Errorf("object %q: %w", o.Key, ErrETag)
	case len(o.Sums) == 0:
		err = store.Read(ctx, o.Key, o.ETag, int64(o.Offset)+int64(off), dst)
	default:
		if err = readVerified(ctx, store, o, off, dst); errors.Is(err, ErrChecksum) || errors.Is(err, objcrypt.ErrAltered) {
			err = readVerified(ctx, store, o, off, dst) // the fault may have been in transit
		}
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, objstore.ErrDenied):
		return failure{cluster.EIO, err}
	case !Damaged(err):
		return failure{cluster.EAGAIN, err}
	}
	r.report(o.Remote, err)
	if !o.Imported() && errors.Is(err, objstore.ErrNotFound) {
		return failure{cluster.ENOBLOB, err}
	}
	return failure{cluster.EIO, err}
}

func (r Reader) report(remote cluster.RemoteID, err error) {
	if r.Report != nil {
		r.Report(remote, err)
	}
}

// Verify checks the size and version of a blob's object, and that no archive withholds it. If data
// is set, it reads the blob instead.
func (r Reader) Verify(ctx context.Context, o *volume.Object, data bool) error {
	if data || o.Corrupt {
		buf := bufpool.Get(int(o.Len))
		defer buf.Release()
		return r.ReadObject(ctx, o, 0, buf.B)
	}
	store, err := r.Open(o.Remote)
	if err != nil {
		return err
	}
	info, err := store.Stat(ctx, o.Key)
	if err == nil && (o.Imported() && info.ETag != o.ETag || !o.Imported() && info.Size != storedSize(o)) {
		return fmt.Errorf("object %q has %d bytes and ETag %q: %w", o.Key, info.Size, info.ETag, objstore.ErrChanged)
	}
	if err == nil && info.Archived {
		return store.Read(ctx, o.Key, info.ETag, 0, make([]byte, 1))
	}
	return err
}

// Damaged reports whether err is the fault of one object rather than of its remote.
func Damaged(err error) bool {
	return errors.Is(err, ErrChecksum) || errors.Is(err, ErrETag) || errors.Is(err, objstore.ErrNotFound) ||
		errors.Is(err, objstore.ErrChanged) || errors.Is(err, objstore.ErrArchived) || errors.Is(err, objcrypt.ErrAltered)
}

// readVerified reads the whole chunks around a range of a blob and checks them.
func readVerified(ctx context.Context, store objstore.Store, o *volume.Object, off uint32, dst []byte) error {
	const chunk = volume.ObjectChunk
	first, end := off/chunk, (off+uint32(len(dst))+chunk-1)/chunk
	start, data := first*chunk, dst
	if n := int(min(end*chunk, o.Len) - start); n != len(dst) {
		buf := bufpool.Get(n)
		defer buf.Release()
		data = buf.B
	}
	if err := readPlaintext(ctx, store, o, start, data); err != nil {
		return err
	}
	if !slices.Equal(ChunkSums(data), o.Sums[first:end]) {
		return fmt.Errorf("object %q: %w", o.Key, ErrChecksum)
	}
	if len(data) != len(dst) {
		copy(dst, data[off-start:])
	}
	return nil
}

// ChunkSums returns the volume.Object.Sums of data.
func ChunkSums(data []byte) (sums []uint32) {
	for chunk := range slices.Chunk(data, volume.ObjectChunk) {
		sums = append(sums, checksum.Sum(chunk))
	}
	return sums
}

// A failure adds an Errno to a store's error, and keeps its text.
type failure struct {
	errno cluster.Errno
	error
}

func (f failure) Unwrap() []error { return []error{f.errno, f.error} }
