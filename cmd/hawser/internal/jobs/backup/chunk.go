package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
)

// readFailure begins the text of a readError.
const readFailure = "read inode"

// A readError is a failure to read a file of the snapshot.
type readError struct {
	ino cluster.Ino
	err error
}

func (e *readError) Unwrap() error { return e.err }

func (e *readError) Error() string {
	return fmt.Sprintf("%s %d: %v; if `hawser check --data` finds the file damaged, replace or delete it", readFailure, e.ino, e.err)
}

// lost reports whether waiting will not make the data readable.
func (e *readError) lost() bool {
	return errors.Is(e.err, cluster.EIO) || errors.Is(e.err, cluster.ENOBLOB)
}

// A blockMap says where a block is stored. The zero value is a hole.
type blockMap struct {
	len     uint32
	blob    cluster.BlobID // 0 unless one extent of a blob covers the block
	blobOff uint32
}

// A chunkSide is a chunk of a file in one snapshot.
type chunkSide struct {
	view   volume.View
	attr   *cluster.Attr
	pos    uint64
	blocks []blockMap
	data   []byte          // the loaded blocks, at their offsets
	buffer *bufpool.Buffer // of data; a read that has failed may still write to it
}

func (c *chunkSide) mapBlocks(count uint32) {
	c.blocks = make([]blockMap, count)
	size := chunkLen(c.attr.Size, c.pos)
	if size == 0 {
		return
	}
	c.view.Extents(c.attr.Ino, c.pos, c.pos+uint64(size), func(e *volume.Extent) bool {
		off := uint32(e.Off - c.pos)
		for i := off / blockSize; i < blocks(off+e.Len); i++ {
			at := i * blockSize
			b := blockMap{len: min(blockSize, size-at)}
			if off <= at && at+b.len <= off+e.Len {
				b.blob, b.blobOff = e.Blob, e.BlobOff+at-off
			}
			c.blocks[i] = b
		}
		return true
	})
}

// load reads the runs of blocks that want selects.
func (c *chunkSide) load(ctx context.Context, read BlobReader, want func(i int) bool) error {
	for i := 0; i < len(c.blocks); i++ {
		first := i
		for i < len(c.blocks) && want(i) {
			i++
		}
		if i == first {
			continue
		}
		if c.data == nil {
			c.buffer = bufpool.Get(int(chunkLen(c.attr.Size, c.pos)))
			c.data = c.buffer.B
		}
		off := c.pos + uint64(first)*blockSize
		if err := c.fill(ctx, read, off, c.data[first*blockSize:min(i*blockSize, len(c.data))]); err != nil {
			return &readError{c.attr.Ino, err}
		}
	}
	return nil
}

// fill reads the file from off on into dst. It retries if the data has moved.
func (c *chunkSide) fill(ctx context.Context, read BlobReader, off uint64, dst []byte) (err error) {
	for range readAttempts {
		if err = read.ReadFile(ctx, c.view, c.attr.Ino, off, dst); !errors.Is(err, cluster.ENOBLOB) {
			break
		}
	}
	return err
}

func (c *chunkSide) block(i int) []byte { return c.data[i*blockSize:][:c.blocks[i].len] }

// compareChunk sets the pieces of d to the blocks that changed. A block at the same place
// in a blob is unchanged. Others are compared by content, because packing moves data.
func (s *scanner) compareChunk(ctx context.Context, read BlobReader, d *difference) error {
	old := chunkSide{view: s.from, attr: &d.inode.From, pos: d.Pos}
	now := chunkSide{view: s.to, attr: &d.inode.To, pos: d.Pos}
	if d.retry {
		old.attr = &cluster.Attr{} // the previous backup has a hole
	}
	count := blocks(chunkLen(max(old.attr.Size, now.attr.Size), d.Pos))
	old.mapBlocks(count)
	now.mapBlocks(count)
	moved := func(i int) bool {
		b := now.blocks[i]
		return b.len > 0 && (b.blob == 0 || b != old.blocks[i])
	}
	sameLen := func(i int) bool { return old.blocks[i].len == now.blocks[i].len }
	if err := now.load(ctx, read, moved); err != nil {
		return err
	}
	// Old data that is unreadable only makes the backup larger.
	haveOld := old.load(ctx, read, func(i int) bool { return moved(i) && sameLen(i) }) == nil
	if haveOld {
		defer old.buffer.Release()
	}
	d.buffer = now.buffer
	for i, b := range now.blocks {
		if sameLen(i) && (!moved(i) || haveOld && bytes.Equal(old.block(i), now.block(i))) {
			continue
		}
		off, hole := uint32(i)*blockSize, b.len == 0
		if n := len(d.pieces); n == 0 || d.pieces[n-1].end() != off || d.pieces[n-1].hole != hole {
			d.pieces = append(d.pieces, piece{off: off, hole: hole})
		}
		if p := &d.pieces[len(d.pieces)-1]; hole {
			p.len += blockSize
		} else {
			p.len += b.len
			p.data = now.data[p.off:][:p.len]
		}
	}
	return nil
}
