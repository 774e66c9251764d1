package vfs

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A Job writes to a volume in the background, as this front-end: with its
// writer, so that there is no second one that files would be held for. It is
// good until the writer is fenced (EFENCED) or the front-end stops (EAGAIN).
type Job struct {
	m *mount
	s *writer.Session
}

// Job returns a job on a volume that is mounted here.
func (s *System) Job(ctx context.Context, id VolumeID) (*Job, error) {
	m, err := s.mount(File{Volume: id})
	if err != nil {
		return nil, err
	}
	session, err := m.writer.Session(ctx)
	if err != nil {
		return nil, err
	}
	return &Job{m, session}, nil
}

// Put puts a blob of a class, as upkeep (see placement.Options). Propose, or Abandon, ends its use.
func (j *Job) Put(ctx context.Context, class cluster.Class, data [][]byte) (volume.NewBlob, error) {
	return j.PutWith(ctx, class, placement.Replicas(class.Replication()), data)
}

// PutWith is Put with explicit placement. The class only decides whether the blob
// is erasure coded at once.
func (j *Job) PutWith(ctx context.Context, class cluster.Class, o placement.Options, data [][]byte) (volume.NewBlob, error) {
	o.Upkeep = true
	return j.put(ctx, class, o, data)
}

// PutData puts new data of a file as a client's write would, without the space kept for upkeep.
func (j *Job) PutData(ctx context.Context, class cluster.Class, ino Ino, off uint64, data [][]byte) (volume.NewBlob, error) {
	return j.put(ctx, class, writeOptions(class, ino, off, length(data)), data)
}

func (j *Job) put(ctx context.Context, class cluster.Class, o placement.Options, data [][]byte) (volume.NewBlob, error) {
	placed, err := j.m.put(ctx, j.s, class, o, data, nil)
	if err != nil {
		if errors.Is(err, cluster.EFENCED) {
			j.m.fenced(j.s)
		}
		return volume.NewBlob{}, err
	}
	return newBlob(&placed), nil
}

// Propose executes a command that names blobs, and returns the body of its result.
func (j *Job) Propose(ctx context.Context, b fsm.Body, blobs []volume.NewBlob) ([]byte, error) {
	body, _, err := j.m.proposeBy(j.s, NewRequest(ctx, Cred{}), b)
	if errors.Is(err, cluster.EAGAIN) && j.m.base.Err() != nil {
		return nil, err // stopping: the blobs may still be committed
	}
	j.Abandon(blobs)
	return body, err
}

// Abandon says that no command will name blobs any more.
func (j *Job) Abandon(blobs []volume.NewBlob) {
	for i := range blobs {
		j.s.Finish(blobs[i].ID)
	}
}

// Alloc returns a new blob id, which is final only after Finish. With Finish and
// Recode, a job is a recode.Writer.
func (j *Job) Alloc() (cluster.BlobID, error) {
	id, err := j.s.Alloc()
	if errors.Is(err, cluster.EFENCED) {
		j.m.fenced(j.s)
	}
	return id, err
}

// Finish says that no command will name blobs any more.
func (j *Job) Finish(ids ...cluster.BlobID) { j.s.Finish(ids...) }

// Recode makes to the form of blob b in place of from; without a blob in it, b is
// only taken off the list of those to be coded. finished says that the outcome is
// known: if it is not, as this front-end stops, to may be in use.
func (j *Job) Recode(ctx context.Context, b, from cluster.BlobID, to placement.Placed) (finished bool, err error) {
	_, _, err = j.m.proposeBy(j.s, NewRequest(ctx, Cred{}), volume.Recode{Blob: b, From: from, To: newBlob(&to)})
	return !errors.Is(err, cluster.EAGAIN) || j.m.base.Err() == nil, err
}
