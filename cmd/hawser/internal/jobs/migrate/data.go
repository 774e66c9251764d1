package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/sharedblob"
)

// zeroBlock is the smallest run of zeros that becomes a hole.
var zeroBlock [4 << 10]byte

// extentsOf returns the extents for the data at off, and their length. In a sparse file, blocks of
// zeros become holes. That also works for sources that cannot say where their holes are.
func extentsOf(data []byte, off uint64, sparse bool) (extents []volume.NewExtent, total uint64) {
	start := 0
	add := func(end int) {
		if end > start {
			extents = append(extents, volume.NewExtent{Off: off + uint64(start), Len: uint32(end - start), Bytes: data[start:end]})
			total += uint64(end - start)
		}
	}
	for at := 0; sparse && at < len(data); at += len(zeroBlock) {
		if block := data[at:min(at+len(zeroBlock), len(data))]; bytes.Equal(block, zeroBlock[:len(block)]) {
			add(at)
			start = at + len(block)
		}
	}
	add(len(data))
	return extents, total
}

// storeData puts the data of all steps into one blob, unless there is too little. It returns a copy
// of c that refers to the blob.
func (w *worker) storeData(ctx context.Context, c volume.Migrate) (_ volume.Migrate, err error) {
	c.Steps = slices.Clone(c.Steps)
	c.Blobs, err = sharedblob.StoreSteps(c.Steps, func(data [][]byte) (volume.NewBlob, error) {
		// New files have the class of their directory. Any number that varies spreads their blobs over the stores.
		first := &c.Steps[0]
		owner, stripe, off := c.Dir, cluster.Ino(first.Attr.Gen), uint64(0)
		if first.Action == volume.MigrateWrite {
			owner, stripe, off = first.Ino, first.Ino, first.Extents[0].Off
		}
		a, exists := w.Volume.View().Inode(owner)
		if !exists {
			return volume.NewBlob{}, inVolume(cluster.ESTALE)
		}
		return w.Writer.PutData(ctx, a.Class, stripe, off, data)
	})
	return c, err
}

// nextStored returns the offset of the first data of a copy at or after off, or source.NoData.
func (w *worker) nextStored(ino cluster.Ino, off uint64) uint64 {
	next := uint64(source.NoData)
	w.Volume.View().Extents(ino, off, cluster.MaxFileSize, func(e *volume.Extent) bool {
		next = e.Off
		return false
	})
	return next
}

// nextData is File.NextData for a file that may have no holes.
func nextData(ctx context.Context, file source.File, e *source.Entry, off uint64) (uint64, error) {
	if !e.Sparse() {
		return off, nil
	}
	next, err := file.NextData(ctx, off)
	return next, inSource(ctx, err)
}

// writeSegment copies a range of a large file, one blob at a time, and returns the bytes that it has
// written. Each blob is committed atomically, so it skips those that the partial copy has.
func (w *worker) writeSegment(ctx context.Context, file source.File, f *Part) (written uint64, _ error) {
	a, _ := w.Volume.View().Inode(f.Copy) // if it is gone, the commit fails
	chunk, end := uint64(a.Class.Unit.Blob()), f.Off+f.Len
	err := withBuffer(int(chunk), func(buf []byte) error {
		for off := f.Off; off < end; off += chunk {
			data := buf[:min(chunk, end-off)]
			if w.isWritten(f, off, uint64(len(data))) {
				continue
			}
			next, err := nextData(ctx, file, &f.Entry, off)
			if err != nil {
				return err
			}
			if next >= off+chunk {
				continue
			}
			if err := file.ReadAt(ctx, data, off); err != nil {
				return inSource(ctx, err)
			}
			extents, n := extentsOf(data, off, f.Sparse())
			if n == 0 {
				continue
			}
			if _, err := w.commit(ctx, volume.Migrate{Steps: []volume.MigrationStep{{Action: volume.MigrateWrite, Ino: f.Copy, Extents: extents}}}); err != nil {
				return err
			}
			written += n
		}
		return nil
	})
	return written, err
}

// isWritten reports whether a partial copy has all of a range. A range with holes is therefore copied
// again, because it cannot be told from one that an attempt with smaller blobs has left unfinished.
func (w *worker) isWritten(f *Part, off, n uint64) bool {
	var have uint64
	w.Volume.View().Extents(f.Copy, off, off+n, func(e *volume.Extent) bool {
		have += uint64(e.Len)
		return true
	})
	return have == n
}

// compare reports whether a range of a file differs from its copy. It reads the copy from the stores, and not from a cache.
func (w *worker) compare(ctx context.Context, file source.File, f *Part, read backup.BlobReader) (differs bool, _ error) {
	const chunk = cluster.MaxBlob / 2
	size := min(chunk, f.Len)
	err := withBuffer(int(2*size), func(buf []byte) error {
		for off, end := f.Off, f.Off+f.Len; off < end && !differs; off += size {
			theirs, ours := buf[:min(size, end-off)], buf[size:][:min(size, end-off)]
			if err := file.ReadAt(ctx, theirs, off); err != nil {
				return inSource(ctx, err)
			}
			err := w.readCopy(ctx, read, f.Copy, off, ours)
			if err != nil && !errors.Is(err, cluster.EIO) { // a copy that is lost is replaced
				return fmt.Errorf("read the copy of %q: %w", f.Name, err)
			}
			differs = err != nil || !bytes.Equal(theirs, ours)
		}
		return nil
	})
	return differs, err
}

func (w *worker) readCopy(ctx context.Context, read backup.BlobReader, ino cluster.Ino, off uint64, dst []byte) (err error) {
	for range putRetries {
		if err = read.ReadFile(ctx, w.Volume.View(), ino, off, dst); err == nil {
			break
		}
	}
	return err
}
