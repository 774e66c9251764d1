package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/dchest/siphash"
	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/objstore"
)

const maxUploads = 4

// A sequence generates the ids of the objects that one attempt uploads. It is saved before the
// first upload and with each checkpoint, so the next attempt can name the objects that came later.
type sequence struct {
	Seed    uint64 `json:"seed"`
	Next    uint64 `json:"next"`
	Cluster string `json:"cluster"` // the Stores.Cluster of the attempt
}

func (t *task) newSequence() sequence {
	return sequence{Seed: rand.Uint64(), Cluster: t.Stores.Cluster}
}

func (q sequence) id(backup, i uint64) objectID {
	return objectID{backup, siphash.Hash(q.Seed, i, nil)}
}

// An uploader sends the objects of a backup in the background.
type uploader struct {
	repo   *Repository
	backup *source

	unflushed int // bytes of data since the last flush

	group *errgroup.Group
	ctx   context.Context // of group; ends at its first error
	keys  []string        // of group
}

func (u *uploader) newID() objectID {
	q := &u.backup.Uploads
	q.Next++
	return q.id(u.backup.Number, q.Next-1)
}

func (u *uploader) upload(ctx context.Context, id objectID, body []byte, encode func(key string, body []byte) []byte) objectID {
	if u.group == nil {
		u.group, u.ctx = errgroup.WithContext(ctx)
		u.group.SetLimit(maxUploads)
	}
	ctx, key := u.ctx, id.key(u.backup.Chain)
	data := encode(key, body)
	u.keys = append(u.keys, key)
	u.backup.Sent += uint64(len(data))
	u.group.Go(func() error {
		if err := u.repo.put(ctx, key, data); err != nil {
			return err
		}
		packBuffers.Put(data)
		return nil
	})
	return id
}

// err returns the error of an upload that has already failed.
func (u *uploader) err() error {
	if u.group == nil {
		return nil
	}
	return context.Cause(u.ctx)
}

// wait returns when no upload is in flight.
func (u *uploader) wait() (err error) {
	if u.group != nil {
		err, u.group = u.group.Wait(), nil
	}
	return err
}

// confirm returns when all uploads are durable. It looks their objects up, because a directory
// may have been unmounted for a while.
func (u *uploader) confirm(ctx context.Context) error {
	keys := u.keys
	u.keys, u.unflushed = nil, 0
	if err := u.wait(); err != nil || u.repo.location.Remote != 0 {
		return err
	}
	return u.repo.checkSame(ctx, keys...)
}

// ownsUploads reports whether only this job can refer to the objects of an unfinished backup.
// A copy of the cluster from before a recovery may have finished it.
func (s Stores) ownsUploads(pending *source, newest backupID) bool {
	return pending.Uploads.Cluster == s.Cluster && newest.Number < pending.Number
}

// resume deletes what the last attempt uploaded after its last checkpoint, and starts a new sequence.
// That attempt is fenced and no other uses its sequence, so the deletions are safe however late they arrive.
func (t *task) resume(ctx context.Context, newest backupID) error {
	s := t.cursor.Pending
	if s.Uploads.Seed != 0 && t.Stores.ownsUploads(s, newest) {
		if err := t.tolerate(t.freeUnsaved(ctx, s)); err != nil {
			return err
		}
	}
	s.Uploads = t.newSequence()
	return t.run.Note(ctx, marshal(t.cursor))
}

func (t *task) freeUnsaved(ctx context.Context, s *source) error {
	var keys []string
	// The uploads in flight and the open pack can leave this many ids in a row without an object.
	for i, missing := s.Uploads.Next, 0; missing <= maxUploads; i, missing = i+1, missing+1 {
		key := s.Uploads.id(s.Number, i).key(s.Chain)
		if ok, err := t.repo.exists(ctx, key); err != nil {
			return err
		} else if ok {
			keys, missing = append(keys, key), -1
		}
	}
	for _, key := range slices.Backward(keys) { // so that another attempt finds the rest
		if err := objstore.Free(ctx, t.repo.store, t.repo.prefix+key); err != nil {
			return err
		}
	}
	return nil
}

// tolerate ignores a refusal to delete, so that a destination that only accepts new objects still gets backups.
func (t *task) tolerate(err error) error {
	if errors.Is(err, objstore.ErrDenied) || errors.Is(err, fs.ErrPermission) {
		t.Logger.Warn("failed to delete the objects of an interrupted backup; prune will retry", "err", err)
		return nil
	}
	return err
}

// abandon gives up the pending backup, unless it can still be published or may belong to another cluster.
func (s Stores) abandon(c *cursor, newest backupID) {
	if p := c.Pending; p != nil && !p.Scanned && s.ownsUploads(p, newest) {
		c.Abandoned, c.Pending = &p.backupID, nil
	}
}

// freeAbandoned deletes the objects of c.Abandoned, if any. A later backup can have the same chain and
// number, so it deletes only those that it has listed before it confirmed that no later run has begun.
func (r *Repository) freeAbandoned(ctx context.Context, run *durable.Run, c *cursor) error {
	if c.Abandoned == nil {
		return nil
	}
	for page, err := range objstore.Pages(ctx, r.store, fmt.Sprintf("%s%s%016x/", r.prefix, objectPrefix, c.Abandoned.Chain), objstore.Position{}) {
		objects := slices.DeleteFunc(page.Objects, func(o objstore.Info) bool {
			_, id, ok := parseObjectKey(strings.TrimPrefix(o.Key, r.prefix))
			return !ok || id.Backup != c.Abandoned.Number
		})
		if err == nil && len(objects) > 0 {
			err = run.Note(ctx, marshal(c))
		}
		if err == nil {
			err = inParallel(ctx, len(objects), func(ctx context.Context, i int) error { return objstore.Free(ctx, r.store, objects[i].Key) })
		}
		if err != nil {
			return fmt.Errorf("delete the objects of an unfinished backup: %w", err)
		}
	}
	return nil
}

// Discard deletes the objects of the unfinished backup of a job that is cancelled or has failed.
// It reports whether there was one.
func (s Stores) Discard(ctx context.Context, v Volume, location string) (found bool, _ error) {
	j, _ := v.View().Job(volume.JobKey{Type: TypeBackup, Name: location})
	spec, c, err := decodeJob(&j)
	if err != nil || j.State == volume.JobActive || c.Pending == nil && c.Abandoned == nil || s.checkCluster(&spec) != nil {
		return false, err
	}
	r, err := s.reopen(ctx, &spec)
	if err != nil {
		return false, err
	}
	newest, err := r.newest(ctx, 0)
	if err != nil {
		return false, err
	}
	if p := c.Pending; p != nil && p.Uploads.Seed == 0 { // from a release without sequences
		p.Uploads.Cluster = spec.Cluster
	}
	if s.abandon(&c, newest); c.Abandoned == nil {
		return false, nil
	}
	run := durable.NewRun(v, j)
	if err := r.freeAbandoned(ctx, run, &c); err != nil {
		return true, err
	}
	c.Abandoned = nil
	return true, run.Note(ctx, marshal(c))
}
