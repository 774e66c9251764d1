package sim

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/vfs/recoding"
	"github.com/hawserfs/hawser/vfs/writer"
)

// recoder is a step of the leader's recoding job. It converts a random blob, whether or not it
// is cold.
func (n *node) recoder(t *task) {
	w, v := n.w, recoded{n}
	if w.calm {
		return // otherwise it would create garbage forever
	}
	view := n.replica.view
	var ids []cluster.BlobID
	for _, s := range view.ReplicaSets() {
		view.SetBlobs(s.ID, 0, func(id cluster.BlobID) bool {
			if b, ok := view.StoredBlob(id); ok {
				ids = append(ids, b.ID)
			}
			return true
		})
	}
	if len(ids) == 0 {
		return
	}
	code := w.code
	if w.oneIn(3) {
		code = cluster.Code{}
	}
	r := recode.New(recode.Config{Group: theGroup, Volume: v, Blobs: v, Wait: pace.New(0).Wait})
	moved, err := r.Recode(context.Background(), ids[w.rng.IntN(len(ids))], code, maxCopies)
	if moved > 0 {
		w.count.recoded++
	}
	if errors.Is(err, cluster.EIO) {
		w.failf("recode: %v", err)
	}
}

// recoded adapts the volume, its stores and its writer to package recode.
type recoded struct{ n *node }

// ToCode implements recode.Volume. The list is not used here.
func (recoded) ToCode(cluster.BlobID, int) []recode.Listed { return nil }

// Form implements recode.Volume. It hides the files' classes, so that any blob can be
// recoded to any form.
func (v recoded) Form(id cluster.BlobID) (recode.Form, bool) {
	f, ok := recoding.View{View: v.n.view()}.Form(id)
	f.Classes, f.Known = nil, true
	return f, ok
}

// Writer implements recode.Volume.
func (v recoded) Writer(context.Context) (recode.Writer, error) {
	return recodeWriter{v.n, v.n.fe.session(v.n.w.cur)}, nil
}

type recodeWriter struct {
	n *node
	*writer.Session
}

// Recode implements recode.Writer.
func (x recodeWriter) Recode(_ context.Context, b, from cluster.BlobID, to placement.Placed) (bool, error) {
	c := volume.Recode{Blob: b, From: from, To: volume.NewBlob{ID: to.Blob, Set: to.Set, Epoch: to.Epoch, Len: to.Len, CRC: to.CRC}}
	_, _, err := x.n.fe.proposeBy(x.Session, c)
	return true, err
}

// Fill implements placement.Reader. With BreakRecode it sometimes corrupts the data where no
// transport checksum detects it.
func (v recoded) Fill(_ context.Context, _ cluster.GroupID, c placement.Coded, off uint32, dst []byte) error {
	p, err := v.n.fe.fetch(v.n.w.cur, found{
		stored: c.Blob, blob: c.Blob, blobOff: off, n: len(dst), members: c.Members, code: c.Code, size: c.Len,
	})
	if err != nil {
		return err
	}
	copy(dst, p)
	if v.n.w.broken(BreakRecode) && v.n.w.oneIn(8) {
		dst[0] ^= 1
	}
	return nil
}

// Place implements placement.Placer.
func (v recoded) Place(_ context.Context, _ cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	t, whole := v.n.w.cur, bytes.Clone(slices.Concat(data...))
	var p placed
	var given []cluster.BlobID
	var err error
	if o.Code.IsZero() {
		p, err = v.n.fe.put(t, v.n.fe.session(t), whole)
	} else {
		p, given, err = v.n.fe.putTo(t, alloc, whole, o.Code)
	}
	if err != nil {
		return placement.Placed{}, given, err
	}
	return placement.Placed{Blob: p.id, Set: p.set, Epoch: p.epoch, Len: uint32(len(p.data)), CRC: checksum.Sum(p.data)}, given, nil
}

// recode checks that a blob's new form has the same bytes, and is intact on all members of a set
// at its current epoch.
func (r *rules) recode(e *logEntry, c *volume.Recode, w *writerModel) {
	b := r.blobs[c.Blob]
	if c.To.ID == 0 {
		return
	}
	if b == nil || !b.committed {
		r.w.failf("entry %d gives blob %v another form, which is nowhere", e.Index, c.Blob)
	}
	n := &c.To
	if int(n.Len) != len(b.data) || checksum.Sum(b.data) != n.CRC {
		r.missf("entry %d gives blob %v a form of another length or checksum", e.Index, c.Blob)
	}
	r.checkNew(e, n, w)
	set := r.sets[n.Set]
	if whole := r.blobs[n.ID]; set.Code.IsZero() && (whole == nil || !bytes.Equal(whole.data, b.data)) {
		r.w.failf("entry %d: the new form of blob %v has another content", e.Index, c.Blob)
	}
	r.sameShards(e, c.Blob, n, b.data)
	b.set, b.stored = n.Set, n.ID
	r.forms[n.ID] = c.Blob
}
