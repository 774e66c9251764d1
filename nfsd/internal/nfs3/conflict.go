package nfs3

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/vfs"
)

// resolveIO returns nil once no NFSv4 share reservation or delegation of f conflicts
// with right, which is vfs.AccessRead or vfs.AccessModify.
func (r *request) resolveIO(f vfs.File, right uint32) error {
	if f == vfs.Root {
		return errIsdir
	}
	err := r.fs.Denied(&r.req, f, vfs.StateID{}, right)
	switch {
	case errors.Is(err, cluster.ELOCKED):
		return r.expireHolders(f, right)
	case err != nil:
		return err
	case right == vfs.AccessRead:
		return r.recall(f, recall.Read)
	}
	return r.recall(f, recall.Modify)
}

// expireHolders returns ELOCKED if a live client denies right. Otherwise it releases the
// reservations of expired clients, and returns EAGAIN to restart the request.
func (r *request) expireHolders(f vfs.File, right uint32) error {
	states, err := r.fs.States(&r.req, f)
	if err != nil {
		return err
	}
	for i := range states {
		if s := &states[i]; s.Restricts(vfs.StateID{}) && s.Denies(right) && !r.p.id.Expire(r.call.Context(), s.Client) {
			return cluster.ELOCKED
		}
	}
	return cluster.EAGAIN
}

func (r *request) recall(f vfs.File, access recall.Access) error {
	return r.p.id.Recalls.Resolve(r.call.Context(), recall.Caller{Request: &r.req}, f, access)
}

func (r *request) recallName(dir vfs.File, name string) error {
	return r.p.id.Recalls.ResolveName(r.call.Context(), recall.Caller{Request: &r.req}, dir, name, recall.Modify)
}

// recallTimes updates a, the attributes of f, if an NFSv4 client keeps the file's times.
func (r *request) recallTimes(f vfs.File, a *vfs.Attr) (err error) {
	if r.p.id.Recalls.RecallTimes(r.call.Context(), recall.Caller{Request: &r.req}, f, a) {
		*a, err = r.fs.Getattr(&r.req, f)
	}
	return err
}

// timesDelegated reports whether an NFSv4 client keeps the times of a directory entry.
func (r *request) timesDelegated(d *vfs.Dirent) bool {
	return r.p.id.Recalls.TimesDelegated(recall.Caller{Request: &r.req}, d.File, d.Attr)
}
