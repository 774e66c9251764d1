package powercut

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/vfs/adapter"
	"github.com/hawserfs/hawser/vfs/packing"
	"github.com/hawserfs/hawser/vfs/recoding"
)

// toCode converts all files to an erasure-coded class.
func (r *rig) toCode() error { return r.convert(cluster.Class{Copies: copies, Code: theCode}) }

// toCopies converts all files to a replicated class.
func (r *rig) toCopies() error { return r.convert(cluster.Class{Copies: copies}) }

// convert makes passes over the volume until no work remains, like a leader that resumes a
// conversion.
func (r *rig) convert(c cluster.Class) error {
	v := recoded{recoding.View{View: r.view()}, r}
	p := pack.New(pack.Config{Volume: packing.View{View: r.view()}, Mover: mover{r}, Wait: pace.New(0).Wait, Lead: func() bool { return true }})
	x := recode.New(recode.Config{Group: theGroup, Volume: v, Blobs: r.place, Stripe: adapter.Stripe(p), Wait: pace.New(0).Wait}).Convert(
		recode.Conversion{Dir: cluster.RootIno, Copies: c.Copies, Code: c.Code, Unit: c.Unit, Begun: now()}, v, r.ctx.Err)
	for {
		done, err := x.Pass(r.ctx)
		switch p := x.Progress(); {
		case err != nil || done:
			return err
		case p.Errors > 0:
			return fmt.Errorf("%v: %w", p, cluster.EIO)
		}
	}
}

// SetClass implements recode.Tree.
func (v recoded) SetClass(_ context.Context, ino cluster.Ino, c cluster.Class) error {
	_, err := v.r.propose(volume.SetClass{Ino: ino, Class: c})
	return err
}

func (r *rig) notCode() []string   { return r.otherThan(cluster.Class{Copies: copies, Code: theCode}) }
func (r *rig) notCopies() []string { return r.otherThan(cluster.Class{Copies: copies}) }

// otherThan lists the files that do not have class c, and the blobs whose form does not match
// it.
func (r *rig) otherThan(c cluster.Class) (left []string) {
	for ino, content := range r.from.files {
		if a, _ := r.view().Inode(ino); a.Class.Code != c.Code || a.Class.Copies != c.Copies {
			left = append(left, fmt.Sprintf("inode %d of class %v", ino, a.Class))
		}
		r.view().Extents(ino, 0, uint64(len(content)), func(e *volume.Extent) bool {
			b, _ := r.view().Blob(e.Blob)
			code, _ := recode.FormOf(c, b.Len)
			if set, _ := r.view().ReplicaSet(b.Set); e.Blob != 0 && set.Code != code {
				left = append(left, fmt.Sprintf("blob %v of inode %d has code %v", e.Blob, ino, set.Code))
			}
			return true
		})
	}
	r.view().ToCode(0, func(x volume.ToCode) bool {
		left = append(left, fmt.Sprintf("blob %v is to be coded", x.Blob))
		return true
	})
	return left
}

// pieces is how many short extents a fragmented file has.
const pieces = 20

// fragment creates an underused blob, and a file with many short extents.
func (r *rig) fragment() error {
	var inos []cluster.Ino
	for ino, content := range r.from.files {
		if len(content) > 100<<10 {
			inos = append(inos, ino)
		}
	}
	slices.Sort(inos)
	r.writeAt(inos[1], 0, bytes.Repeat([]byte("thin"), 25<<10))
	const n = 20 << 10
	for i := range pieces {
		r.writeAt(inos[3], i*n, bytes.Repeat([]byte{byte(i + 1)}, n))
	}
	if len(r.uncompacted()) < 2 {
		return fmt.Errorf("nothing is to be compacted: %w", cluster.EINVAL)
	}
	return nil
}

// compact merges short extents and empties underused blobs.
func (r *rig) compact() error {
	p := pack.New(pack.Config{
		Volume: packing.View{View: r.view()}, Mover: mover{r}, After: time.Nanosecond, Min: 1, Max: 200_000,
		Wait: pace.New(0).Wait, Lead: func() bool { return true },
	})
	at := time.Now().Add(time.Hour)
	if err := p.Pack(r.ctx, at); err != nil {
		return err
	}
	return p.Compact(r.ctx, at)
}

// uncompacted lists the underused blobs and the fragmented files.
func (r *rig) uncompacted() (left []string) {
	r.view().Thin(0, func(id cluster.BlobID) bool {
		left = append(left, fmt.Sprintf("blob %v is thin", id))
		return true
	})
	for ino, content := range r.from.files {
		n := 0
		r.view().Extents(ino, 0, uint64(len(content)), func(*volume.Extent) bool {
			n++
			return true
		})
		if n >= pieces {
			left = append(left, fmt.Sprintf("inode %d has %d extents", ino, n))
		}
	}
	return left
}

// lengthen makes a file of two long blobs.
func (r *rig) lengthen() error {
	const n = 1_700_000
	r.writeAt(r.file("long", bytes.Repeat([]byte("long"), n/4)), n, bytes.Repeat([]byte("er"), n/2))
	return nil
}

const theUnit = 1 // MiB

// toUnits splits blobs at the boundaries of stripe units.
func (r *rig) toUnits() error { return r.convert(cluster.Class{Copies: copies, Unit: theUnit}) }

// notUnits lists the blobs that hold data of more than one stripe unit.
func (r *rig) notUnits() (left []string) {
	unit := cluster.StripeUnit(theUnit).Bytes()
	for ino, content := range r.from.files {
		of := map[cluster.BlobID]uint64{}
		r.view().Extents(ino, 0, uint64(len(content)), func(e *volume.Extent) bool {
			k, seen := of[e.Blob]
			if e.Blob != 0 && (seen && k != e.Off/unit || (e.End()-1)/unit != e.Off/unit) {
				left = append(left, fmt.Sprintf("blob %v of inode %d, at %d", e.Blob, ino, e.Off))
			}
			of[e.Blob] = e.Off / unit
			return true
		})
	}
	return left
}
