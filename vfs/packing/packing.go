// Package packing adapts a volume's state machine to package datastore/pack, and converts the
// packer's moves into commands.
package packing

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/pack"
)

// A View implements pack.Volume.
type View struct{ volume.View }

var _ pack.Volume = View{}

// lists maps the packer's lists of windows to the volume's.
var lists = [...]volume.WindowList{pack.Written: volume.Written, pack.Parked: volume.Parked}

// Marks implements pack.Volume.
func (v View) Marks(from cluster.Ino, n int) (marks []pack.Mark) {
	v.View.Marks(from, func(ino cluster.Ino, index uint64) bool {
		marks = append(marks, pack.Mark{Ino: ino, Index: index})
		return len(marks) < n
	})
	return marks
}

// Windows implements pack.Volume.
func (v View) Windows(from pack.Mark, n int) (marks []pack.WindowMark) {
	v.WindowMarks(lists[from.List], volume.Window{Ino: from.Ino, Number: from.Window}, func(m volume.WindowMark) bool {
		marks = append(marks, pack.WindowMark{
			Ino: m.Ino, Index: m.Index, List: from.List, Window: m.Number,
			Last: time.Unix(0, int64(m.Last)), Since: time.Unix(0, int64(m.Since)), Inline: m.Inline,
		})
		return len(marks) < n
	})
	return marks
}

// IsWritten implements pack.Volume.
func (v View) IsWritten(ino cluster.Ino, window uint64) bool {
	_, ok := v.WindowMark(volume.Written, volume.Window{Ino: ino, Number: window})
	return ok
}

// InlineBytes implements pack.Volume.
func (v View) InlineBytes() uint64 {
	total, _ := v.View.InlineBytes()
	return total
}

// File implements pack.Volume.
func (v View) File(ino cluster.Ino) (pack.File, bool) {
	a, ok := v.Inode(ino)
	if !ok || a.Type != cluster.TypeRegular {
		return pack.File{}, false
	}
	return pack.File{
		Size: a.Size, Changed: time.Unix(0, int64(a.Ctime)), Unit: a.Class.Unit,
		Class: pack.Class{
			Copies: max(1, a.Class.Copies), MinCopies: a.Class.MinCopies, Code: a.Class.Code, Disk: a.Class.Disk,
			Remote: a.Class.Remote, RemoteAfter: a.Class.RemoteAfter,
		},
	}, true
}

// Extents implements pack.Volume.
func (v View) Extents(ino cluster.Ino, off uint64, fn func(e *pack.Extent) bool) {
	v.View.Extents(ino, off, cluster.MaxFileSize, func(e *volume.Extent) bool {
		return fn(&pack.Extent{Off: e.Off, Len: e.Len, Blob: e.Blob, BlobOff: e.BlobOff, Bytes: e.Bytes})
	})
}

// Blob implements pack.Volume.
func (v View) Blob(id cluster.BlobID) (pack.Blob, bool) {
	b, ok := v.View.Blob(id)
	if !ok {
		return pack.Blob{}, false
	}
	_, known := v.View.Owners(&b)
	// Moving the live part of a blob that snapshots keep would only duplicate it.
	out := pack.Blob{Len: b.Len, Bytes: b.Bytes, Fixed: !known || b.HistoryRefs > 0 || b.Remote != 0 || b.Stranded, Set: b.Set, Coded: b.Kind == volume.Coded}
	out.Remote = b.Remote != 0
	if b.Shares == 0 {
		out.Only = b.Ino
	}
	return out, true
}

// Thin implements pack.Volume.
func (v View) Thin(from cluster.BlobID, n int) (ids []cluster.BlobID) {
	v.View.Thin(from, func(id cluster.BlobID) bool {
		ids = append(ids, id)
		return len(ids) < n
	})
	return ids
}

// Owners implements pack.Volume.
func (v View) Owners(id cluster.BlobID) []cluster.Ino {
	b, ok := v.View.Blob(id)
	if !ok {
		return nil
	}
	inos, _ := v.View.Owners(&b)
	return inos
}

// Placed converts a stored blob to the packer's type.
func Placed(b volume.NewBlob) pack.Placed {
	return pack.Placed{ID: b.ID, Set: b.Set, Epoch: b.Epoch, Len: b.Len, CRC: b.CRC}
}

// Command returns the command for moves into blobs, which has at most one element.
func Command(blobs []pack.Placed, moves []pack.Move, done []pack.Mark) volume.Relocate {
	c := volume.Relocate{Moves: make([]volume.Move, len(moves))}
	for _, b := range blobs {
		c.Blobs = append(c.Blobs, volume.NewBlob{ID: b.ID, Set: b.Set, Epoch: b.Epoch, Len: b.Len, CRC: b.CRC})
	}
	for i := range moves {
		m := &moves[i]
		c.Moves[i] = volume.Move{
			Ino: m.Ino, Off: m.Off, Len: m.Len, Blob: m.Blob, BlobOff: m.BlobOff, CRC: m.Sum, NewBlob: blobs[0].ID, NewOff: m.NewOff,
		}
	}
	for _, d := range done {
		if d.List == pack.Files {
			c.Done = append(c.Done, volume.Mark{Ino: d.Ino, Index: d.Index})
			continue
		}
		w := volume.Window{Ino: d.Ino, Number: d.Window}
		c.Windows = append(c.Windows, volume.WindowDone{Window: w, List: lists[d.List], Index: d.Index, Park: d.Park})
	}
	return c
}

// Did decodes a command's result and returns how many of its n moves were applied.
func Did(body []byte, n int) (int, error) {
	r, err := volume.DecodeRelocateResult(body)
	did := 0
	for i := range n {
		if r.Did(i) {
			did++
		}
	}
	return did, err
}
