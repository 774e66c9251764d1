package backup

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A placing says how a restore stores the data of a file.
type placing struct {
	// Ino is 0 if the data is stored like a client's, and otherwise at once in its final form.
	Ino   cluster.Ino   `json:"inode"`
	Class cluster.Class `json:"class"`
	Cold  bool          `json:"cold,omitempty"` // in the remote of the class
}

// A reduction is a form that this cluster could not take, and what its files have got instead.
type reduction struct {
	Saved Form `json:"saved"`
	Used  Form `json:"used"`
}

// A placer chooses the classes for one batch of a restore.
type placer struct {
	*task
	root    cluster.Class
	settled bool // see placing.Ino
	// whole means that the inodes get their saved classes, and not that of the root.
	whole   bool
	remotes RemoteMap
}

func (t *task) newPlacer() (p placer, err error) {
	root, _ := t.Volume.View().Inode(cluster.RootIno)
	mirror, _ := t.Volume.View().Mirror()
	p = placer{task: t, root: root.Class, whole: t.withSettings(t.cursor.Target) && !t.spec.Settings.KeepClass}
	p.settled = p.whole || !t.spec.Follow && mirror.At.Number == 0
	if p.whole {
		p.remotes, err = t.usableRemotes(t.cursor.Target.Contents)
	}
	return p, err
}

// place returns the placing for a record, given that of the record before it. It completes an inode's record with its class.
func (p *placer) place(ctx context.Context, r *record, previous placing) (placing, error) {
	switch {
	case !p.settled:
		return placing{Class: p.root}, nil
	case r.Kind == volume.UpdateInode && !r.Remove:
		return p.placeInode(ctx, r)
	case r.Ino == previous.Ino:
		return previous, nil
	}
	if a, exists := p.Volume.View().Inode(r.Ino); exists { // the backup removes this file, or only fills a gap in it
		return placing{Class: a.Class}, nil
	}
	return placing{Class: p.root}, nil
}

func (p *placer) placeInode(ctx context.Context, r *record) (placing, error) {
	class := p.root
	if p.whole {
		form, err := p.fitForm(FormOf(r.Attr.Class))
		if err != nil {
			return placing{}, err
		}
		class = p.fitRemote(form.Apply(r.Attr.Class))
		r.Attr.Class, r.WholeClass = class, true
		if err := p.prepareSets(ctx, r); err != nil {
			return placing{}, err
		}
	}
	// As in a conversion, existing data is cold unless the class names an age that the file has not reached.
	age := time.Duration(p.Volume.Now() - r.Attr.Ctime)
	old := class.RemoteAfter == 0 || age >= time.Duration(class.RemoteAfter)*time.Second
	return placing{Ino: r.Ino, Class: class, Cold: class.Remote != 0 && old}, nil
}

// fitForm returns the form that the files with a saved one get, and records a reduction.
func (p *placer) fitForm(saved Form) (Form, error) {
	s := &p.cursor.Settings
	if i := slices.IndexFunc(s.Reduced, func(x reduction) bool { return x.Saved == saved }); i >= 0 {
		return s.Reduced[i].Used, nil
	}
	if slices.Contains(p.prepared, saved) {
		return saved, nil
	}
	used, err := saved.Nearest(p.Host.Fits)
	if err == nil && used != saved {
		s.Reduced = append(s.Reduced, reduction{saved, used})
	}
	return used, err
}

// fitRemote gives a saved class this cluster's remote, or else none, and records that.
func (p *placer) fitRemote(class cluster.Class) cluster.Class {
	s, saved := &p.cursor.Settings, class.Remote
	class.Remote = p.remotes[saved].ID
	if saved == 0 || class.Remote != 0 {
		return class
	}
	if !slices.Contains(s.Local, saved) {
		s.Local = append(s.Local, saved)
	}
	class.RemoteAfter = 0
	return class
}

// prepareSets stages the first inode of each form early, so that the volume has its replica sets
// before its data is stored. The batch stages the inode again, which has no further effect.
func (p *placer) prepareSets(ctx context.Context, r *record) error {
	form := FormOf(r.Attr.Class)
	if slices.Contains(p.prepared, form) {
		return nil
	}
	if _, err := p.commitUpdates(ctx, []volume.Update{r.Update}, []placing{{}}); err != nil {
		return err
	}
	p.Host.AwaitSets(ctx, form)
	p.prepared = append(p.prepared, form)
	return nil
}

// putBlob stores one blob at the job's rate. u is the first update that will name it, and the only one if the blob is cold.
func (t *task) putBlob(ctx context.Context, to placing, u *volume.Update, data [][]byte) (blob volume.NewBlob, err error) {
	size := 0
	for _, part := range data {
		size += len(part)
	}
	err = t.yielding.Do(ctx, size, func() (err error) {
		blob, err = t.placeBlob(ctx, to, u, data)
		return err
	})
	return blob, err
}

func (t *task) placeBlob(ctx context.Context, to placing, u *volume.Update, data [][]byte) (volume.NewBlob, error) {
	switch {
	case to.Ino == 0:
		return t.Writer.PutData(ctx, to.Class, u.Ino, u.Pos, data)
	case !to.Cold:
		return t.Host.PutSettled(ctx, to.Class, u.Ino, u.Pos, data)
	}
	upload, err := t.Host.Upload(ctx, to.Class.Remote, slices.Concat(data...))
	if err != nil {
		return volume.NewBlob{}, err
	}
	u.Object, u.KeyFence = &upload.Object, upload.KeyFence
	return volume.NewBlob{ID: upload.To, Len: upload.Object.Len, CRC: upload.CRC}, nil
}
