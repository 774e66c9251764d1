package lifecycle

import (
	"bytes"
	"context"
	"errors"

	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	compareChunk = 8 << 20
	readAttempts = 3 // packing and conversions move blobs under a reader
)

var errDiffers = errors.New("the object differs from the file")

type readerAt func(p []byte, off int64) (int, error)

func (f readerAt) ReadAt(p []byte, off int64) (int, error) { return f(p, off) }

// uploadFile makes an object equal to its file and sets its ETag. It does not resend the
// objects of an interrupted copy.
func (c *copier) uploadFile(ctx context.Context, o *object) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx = objstore.WithTransfer(ctx, objstore.WaitForOutages)
	if o.exists {
		if err := c.verify(ctx, o); !errors.Is(err, objstore.ErrNotFound) && !errors.Is(err, errDiffers) && !errors.Is(err, objstore.ErrArchived) {
			return err
		}
	}
	if _, err := c.store.Put(ctx, c.CopyPrefix+o.Key, readerAt(func(p []byte, off int64) (int, error) {
		if err := c.read(ctx, o, p, off); err != nil {
			return 0, err
		}
		c.sent.Add(uint64(len(p)))
		return len(p), nil
	}), o.Size); err != nil {
		return err
	}
	return c.verify(ctx, o)
}

// verify compares one version of an object with its file, and records that version in o.
func (c *copier) verify(ctx context.Context, o *object) error {
	key := c.CopyPrefix + o.Key
	info, err := c.store.Stat(ctx, key)
	if err != nil {
		return err
	}
	same := info.Size == o.Size
	local, remote := make([]byte, min(o.Size, compareChunk)), make([]byte, min(o.Size, compareChunk))
	for off := int64(0); same && off < o.Size; off += compareChunk {
		n := min(compareChunk, o.Size-off)
		if err := errors.Join(c.read(ctx, o, local[:n], off), c.store.Read(ctx, key, info.ETag, off, remote[:n])); err != nil {
			return err
		}
		if same = bytes.Equal(local[:n], remote[:n]); same {
			c.verified.Add(uint64(n))
		}
	}
	if !same {
		return errDiffers
	}
	o.ETag = info.ETag
	return nil
}

// read fills dst from the scanned version of a file. It bypasses the caches.
func (c *copier) read(ctx context.Context, o *object, dst []byte, off int64) (err error) {
	for range readAttempts {
		if err = c.ReadBlob.ReadFile(ctx, c.view, o.ino, uint64(off), dst); err == nil {
			break
		}
	}
	if a, _ := c.view.Inode(o.ino); a.Change != o.change {
		return errChanged
	}
	return err
}
