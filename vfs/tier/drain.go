package tier

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs/recoding"
)

// page is how many records are read at a time, so that no iterator stays open during a request.
const page = 256

// Drain goes through the queue of cold files once, while proceed returns true, and offloads
// those that are due. A file that fails or is postponed stays queued; the first error is returned.
func (m *Mover) Drain(ctx context.Context, proceed func() bool) (err error) {
	err = m.announce(ctx)
	waiting, now := 0, m.Now()
	for after := cluster.Ino(0); ctx.Err() == nil && proceed(); {
		files := m.Volume.View().ColdFiles(after, page)
		if len(files) == 0 {
			m.Waiting.Store(uint64(waiting))
			break
		}
		b := batch{Mover: m, proceed: proceed, unfinished: map[cluster.Ino]bool{}, blocked: map[cluster.Ino]bool{}}
		b.uploads.SetLimit(Parallel)
		for _, f := range files {
			if after = f.Ino; f.Due > now || m.postponed.has(f, now) || !b.start(ctx, f.Ino) {
				b.keep(f.Ino)
			}
		}
		err = cmp.Or(err, b.uploads.Wait())
		var done volume.DequeueCold
		for _, f := range files {
			switch {
			case b.unfinished[f.Ino]:
			case b.blocked[f.Ino]:
				m.postponed.add(f, now)
			default:
				done.Files = append(done.Files, volume.Mark{Ino: f.Ino, Index: f.Index})
			}
		}
		if waiting += len(files) - len(done.Files); len(done.Files) > 0 {
			if e := m.Volume.Commit(ctx, done); e != nil {
				return errors.Join(err, e)
			}
		}
	}
	return err
}

// A batch offloads one page of the queue.
type batch struct {
	*Mover
	proceed func() bool
	uploads errgroup.Group
	shared  singleflight.Group // packed files share blobs

	mu         sync.Mutex
	unfinished map[cluster.Ino]bool
	blocked    map[cluster.Ino]bool // by another file that shares a blob
}

func (b *batch) keep(ino cluster.Ino) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unfinished[ino] = true
}

// block records that a file's blob may not move yet. One whose owners are unknown never will.
func (b *batch) block(ino cluster.Ino, id cluster.BlobID) {
	view := b.Volume.View()
	blob, _ := view.Blob(id)
	if _, known := view.Owners(&blob); known {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.blocked[ino] = true
	}
}

// start begins the uploads of a file's blobs, and reports whether it got to all of them.
func (b *batch) start(ctx context.Context, ino cluster.Ino) bool {
	view := recoding.View{View: b.Volume.View()}
	class, ok := view.Class(ino)
	for off := uint64(0); ok; {
		var ids []cluster.BlobID
		if ids, off = view.Blobs(ino, off, page); len(ids) == 0 {
			return true
		}
		for _, id := range ids {
			if ctx.Err() != nil || b.Ready(class.Remote) != nil || !b.proceed() {
				return false
			}
			b.uploads.Go(func() error {
				kept, err, _ := b.shared.Do(id.String()+"/"+strconv.Itoa(int(class.Remote)), func() (any, error) {
					_, kept, err := b.Offload(ctx, id, class.Remote)
					return kept, err
				})
				if err != nil {
					b.keep(ino)
				} else if kept.(bool) {
					b.block(ino, id)
				}
				return err
			})
		}
	}
	return false
}
