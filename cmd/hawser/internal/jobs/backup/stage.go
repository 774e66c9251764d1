package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A command ends with the update that reaches one of these bounds.
const (
	commandBytes = cluster.MaxCommand / 2
	commandItems = 1024 // updates and extents
)

// stage downloads a batch, stores its data and commits its updates. The cursor advances over
// the records that are staged, also if others fail.
func (t *task) stage(ctx context.Context, batch []*record) error {
	c := &t.cursor
	if err := t.fetchTarget(ctx, batch); err != nil {
		return err
	}
	placer, err := t.newPlacer()
	if err != nil {
		return err
	}
	var updates []volume.Update
	var placings []placing // of the updates
	to, placed := c.Placing, make([]placing, len(batch))
	ends, removed := make([]int, len(batch)), c.Removed // the number of updates up to each record
	for i, r := range batch {
		if volume.IsTrash(&r.Attr) {
			if err := t.admitTrash(ctx); err != nil {
				return err
			}
		}
		if to, err = placer.place(ctx, r, to); err != nil {
			return fmt.Errorf("choose the class of inode %d: %w", r.Ino, err)
		}
		switch {
		case r.Kind == volume.UpdateInode && r.Remove:
			removed, updates = r.Ino, append(updates, r.Update)
		case r.Ino == removed && r.Kind != volume.UpdateEntry: // a client may have it open
		case r.Kind == volume.UpdateData:
			updates = append(updates, splitChunk(r, uint32(to.Class.Unit.Blob()))...)
		default:
			updates = append(updates, r.Update)
		}
		for len(placings) < len(updates) {
			placings = append(placings, to)
		}
		ends[i], placed[i] = len(updates), to
	}
	staged, err := t.commitUpdates(ctx, updates, placings)
	for i := 0; i < len(batch) && ends[i] <= staged; i++ {
		r := batch[i]
		if c.After = (position{r.UpdateKey}); r.Kind == volume.UpdateInode && r.Remove {
			c.Removed = r.Ino
		}
		if placed[i].Ino != 0 {
			c.Placing = placed[i]
		}
		r.count(&t.progress)
		t.noteLoss(r)
	}
	if err != nil {
		return fmt.Errorf("write to the volume: %w", err)
	}
	return t.saveIfDue(ctx)
}

// admitTrash prepares the mirror for a backup with removed trees. The state machine recognizes
// them only after its first audit has begun, which proves that every replica does.
func (t *task) admitTrash(ctx context.Context) error {
	if view := t.Volume.View(); !view.Audited() {
		step, _ := view.NextAuditStep(cluster.Time(time.Now().UnixNano()), 1)
		if err := t.Volume.Commit(ctx, step); !view.Audited() {
			return cmp.Or(err, error(cluster.EAGAIN))
		}
	}
	return nil
}

// commitUpdates stores the data of updates and stages them. It returns how many are staged.
func (t *task) commitUpdates(ctx context.Context, updates []volume.Update, placings []placing) (staged int, err error) {
	err = inParallel(ctx, len(updates), func(ctx context.Context, i int) error { return t.storeData(ctx, placings[i], &updates[i]) })
	for err == nil && len(updates) > 0 {
		n := commandLen(updates)
		if _, err = t.Writer.Propose(ctx, volume.StageUpdates{Fence: t.run.Job().Fence(), Updates: updates[:n]}, blobsOf(updates[:n])); err == nil {
			staged += n
		}
		updates = updates[n:]
	}
	t.Writer.Abandon(blobsOf(updates))
	return staged, err
}

// splitChunk returns an update for each stripe unit that r changes, with all data inline.
func splitChunk(r *record, unit uint32) (updates []volume.Update) {
	for _, p := range r.pieces {
		for off, end := p.off, p.off+p.len; off < end; {
			key := r.UpdateKey
			key.Pos += uint64(off - off%unit)
			if len(updates) == 0 || updates[len(updates)-1].UpdateKey != key {
				updates = append(updates, volume.Update{UpdateKey: key})
			}
			e := volume.NewExtent{Off: r.Pos + uint64(off), Len: min(end-off, unit-off%unit)}
			if !p.hole {
				e.Bytes = p.data[off-p.off:][:e.Len]
			}
			u := &updates[len(updates)-1]
			u.Extents, off = append(u.Extents, e), off+e.Len
		}
	}
	return updates
}

// storeData moves an update's data to a blob, unless it is small enough to stay inline.
func (t *task) storeData(ctx context.Context, to placing, u *volume.Update) error {
	var data [][]byte
	size := 0
	for _, e := range u.Extents {
		data, size = append(data, e.Bytes), size+len(e.Bytes)
	}
	if size <= cluster.MaxInline {
		return nil
	}
	if len(data) > 1 {
		data = [][]byte{slices.Concat(data...)}
	}
	blob, err := t.putBlob(ctx, to, u, data[0])
	if err != nil {
		return err
	}
	extents, blobOff := u.Extents, uint32(0)
	u.Blobs, u.Extents = []volume.NewBlob{blob}, nil
	for _, e := range extents {
		if e.Bytes != nil {
			e.Blob, e.BlobOff, e.Bytes, blobOff = blob.ID, blobOff, nil, blobOff+e.Len
		}
		if i := len(u.Extents) - 1; i >= 0 && u.Extents[i].Blob == e.Blob && u.Extents[i].Off+uint64(u.Extents[i].Len) == e.Off {
			u.Extents[i].Len += e.Len
		} else {
			u.Extents = append(u.Extents, e)
		}
	}
	return nil
}

// commandLen returns how many updates the next command takes.
func commandLen(updates []volume.Update) (n int) {
	var buf []byte
	for size, items := 0, 0; n < len(updates) && size < commandBytes && items < commandItems; n++ {
		buf = updates[n].AppendTo(buf[:0])
		size, items = size+len(buf), items+1+len(updates[n].Extents)
	}
	return n
}

func blobsOf(updates []volume.Update) (blobs []volume.NewBlob) {
	for i := range updates {
		blobs = append(blobs, updates[i].Blobs...)
	}
	return blobs
}
