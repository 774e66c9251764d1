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

// A Job lets a background job write to a volume. It shares the front-end's writer, because
// unlinked files would have to wait for a second one too. It is valid until the writer is fenced
// (EFENCED) or the front-end stops (EAGAIN).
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
	session, err := m.proposer.writer.Session(ctx)
	if err != nil {
		return nil, err
	}
	return &Job{m, session}, nil
}

// Put stores a blob as upkeep, with the given placement. The caller must pass the
// result to Propose or Abandon.
// The class only decides whether the blob is erasure coded at once.
func (j *Job) Put(ctx context.Context, class cluster.Class, o placement.Options, data [][]byte) (volume.NewBlob, error) {
	o.Upkeep = true
	return j.put(ctx, class, o, data)
}

// PutData puts new data of a file as a client's write would, without the space kept for upkeep.
func (j *Job) PutData(ctx context.Context, class cluster.Class, ino Ino, off uint64, data [][]byte) (volume.NewBlob, error) {
	return j.put(ctx, class, writeOptions(class, ino, off, length(data)), data)
}

// PutSettled is PutData for data that is not new. It erasure-codes at once every blob that the
// class would encode later, unless too few stores are available.
func (j *Job) PutSettled(ctx context.Context, class cluster.Class, ino Ino, off uint64, data [][]byte) (volume.NewBlob, error) {
	n := length(data)
	o := writeOptions(class, ino, off, n)
	if !class.Code.IsZero() && n >= cluster.MinCoded && n < minCodedAtOnce { // put encodes a large blob itself
		if placed, err := j.m.committer.place(ctx, j.s, class.Code, o, data); err == nil {
			return newBlob(&placed), nil
		}
	}
	return j.put(ctx, class, o, data)
}

func (j *Job) put(ctx context.Context, class cluster.Class, o placement.Options, data [][]byte) (volume.NewBlob, error) {
	placed, err := j.m.committer.put(ctx, j.s, class, o, data)
	if err != nil {
		if errors.Is(err, cluster.EFENCED) {
			j.m.proposer.fenced(j.s)
		}
		return volume.NewBlob{}, err
	}
	return newBlob(&placed), nil
}

// Propose executes a command that names blobs, and returns the body of its result.
func (j *Job) Propose(ctx context.Context, b fsm.Body, blobs []volume.NewBlob) ([]byte, error) {
	body, _, err := j.m.proposer.proposeBy(j.s, jobRequest(ctx), b)
	if errors.Is(err, cluster.EAGAIN) && j.m.base.Err() != nil {
		return nil, err // stopping: the blobs may still be committed
	}
	j.Abandon(blobs)
	return body, err
}

// ProposeOrAbandon executes a command that names no blobs. Once ctx has ended, it may return while
// the command can still execute; see writer.Session.ProposeOrAbandon.
func (j *Job) ProposeOrAbandon(ctx context.Context, b fsm.Body) ([]byte, error) {
	index, body, err := j.s.ProposeOrAbandon(ctx, b)
	j.m.proposer.noteOutcome(j.s, jobRequest(ctx), b, index, err)
	return body, err
}

// Abandon declares that no command will name the blobs.
func (j *Job) Abandon(blobs []volume.NewBlob) {
	for i := range blobs {
		j.s.Finish(blobs[i].ID)
	}
}

// Alloc returns a new blob id, which stays outstanding until Finish. Alloc, Finish and Recode
// implement recode.Writer.
func (j *Job) Alloc() (cluster.BlobID, error) {
	id, err := j.s.Alloc()
	if errors.Is(err, cluster.EFENCED) {
		j.m.proposer.fenced(j.s)
	}
	return id, err
}

// Finish declares that no further command will name the blobs.
func (j *Job) Finish(ids ...cluster.BlobID) { j.s.Finish(ids...) }

// Recode replaces the stored form from of blob b with to. If to has no blob, it only removes b
// from the encoding queue. finished is false if the front-end stopped before the outcome was
// known, in which case to may be in use.
func (j *Job) Recode(ctx context.Context, b, from cluster.BlobID, to placement.Placed) (finished bool, err error) {
	_, _, err = j.m.proposer.proposeBy(j.s, jobRequest(ctx), volume.Recode{Blob: b, From: from, To: newBlob(&to)})
	return !errors.Is(err, cluster.EAGAIN) || j.m.base.Err() == nil, err
}
