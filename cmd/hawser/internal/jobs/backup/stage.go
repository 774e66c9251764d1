package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/sharedblob"
)

// A command ends with the update that reaches one of these bounds.
const (
	commandBytes = cluster.MaxCommand / 2
	commandItems = 1024 // updates and extents
)

// storedUpdateBytes is what an update counts against commandBytes if its data goes to a blob.
const storedUpdateBytes = 512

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
	for i := range updates { // the backup may be that of a cluster with a higher level
		if err := volume.CheckClassLevel(updates[i].Attr.Class, t.Host.Level()); err != nil {
			return 0, err
		}
	}
	// A standby cannot pack, so a shared blob would keep all its space there until its last file is gone.
	shares := !t.spec.Follow
	commands, groups := planCommands(updates, placings, shares)
	err = inParallel(ctx, len(groups), func(ctx context.Context, i int) error { return t.storeData(ctx, groups[i]) })
	for _, c := range commands {
		if err != nil {
			t.Writer.Abandon(blobsOf(c))
			continue
		}
		_, err = t.Writer.Propose(ctx, volume.StageUpdates{Fence: t.run.Job().Fence(), Updates: c, SharesBlobs: shares}, blobsOf(c))
		if err == nil {
			staged += len(c)
		}
	}
	return staged, err
}

// A blobGroup has the updates of one command whose data goes into one blob.
type blobGroup struct {
	to      placing
	updates []*volume.Update
	size    int // bytes
}

// planCommands divides updates into commands, and groups those whose data does not stay inline.
// If shares is set, the small files of a command and class share blobs.
func planCommands(updates []volume.Update, placings []placing, shares bool) (commands [][]volume.Update, groups []*blobGroup) {
	open := map[cluster.Class]*blobGroup{}
	var buf []byte
	first, size, items := 0, 0, 0
	for i := range updates {
		u, to := &updates[i], placings[i]
		n, unit := sharedblob.DataBytes(u.Extents), to.Class.Unit.Blob()
		small := u.Pos == 0 && n > volume.InlineLimit && n <= sharedblob.MaxSize && n < unit
		switch {
		case small && shares && !to.Cold:
			g := open[to.Class]
			if g == nil || g.size+n > unit {
				g = &blobGroup{to: to}
				open[to.Class] = g
				groups = append(groups, g)
			}
			g.updates = append(g.updates, u)
			g.size += n
			size += storedUpdateBytes
		case n > cluster.MaxInline:
			groups = append(groups, &blobGroup{to: to, updates: []*volume.Update{u}})
			size += storedUpdateBytes
		default:
			buf = u.AppendTo(buf[:0])
			size += len(buf)
		}
		items += 1 + len(u.Extents)
		if size >= commandBytes || items >= commandItems || i == len(updates)-1 {
			commands = append(commands, updates[first:i+1])
			first, size, items = i+1, 0, 0
			clear(open)
		}
	}
	return commands, groups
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

// storeData moves the data of a group's updates to a new blob.
func (t *task) storeData(ctx context.Context, g *blobGroup) error {
	var files []*[]volume.NewExtent
	for _, u := range g.updates {
		files = append(files, &u.Extents)
	}
	blob, err := sharedblob.Store(files, func(data [][]byte) (volume.NewBlob, error) { return t.putBlob(ctx, g.to, g.updates[0], data) })
	if err != nil {
		return err
	}
	for _, u := range g.updates {
		u.Blobs = []volume.NewBlob{blob}
	}
	return nil
}

// blobsOf returns each blob of the updates once.
func blobsOf(updates []volume.Update) (blobs []volume.NewBlob) {
	for i := range updates {
		for _, b := range updates[i].Blobs {
			if !slices.Contains(blobs, b) {
				blobs = append(blobs, b)
			}
		}
	}
	return blobs
}
