// Package rquota implements the read-only part of the remote quota protocol, which quota(1)
// uses: version 1 for users, and Linux's version 2 for users and groups.
package rquota

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	program = 100011

	procNull           = 0
	procGetQuota       = 1
	procGetActiveQuota = 2

	typeUser  = 0
	typeGroup = 1

	statusOK      = 1
	statusNoQuota = 2
	statusPerm    = 3

	maxPath     = 1024 // RQ_PATHLEN
	callTimeout = 10 * time.Second
)

type server struct{ *shared.Identity }

// New returns the rquota program of an identity.
func New(id *shared.Identity) oncrpc.Program {
	return oncrpc.Program{Number: program, MinVersion: 1, MaxVersion: 2, Handler: server{id}, UDP: true}
}

type query struct {
	path     string
	kind, id uint32
}

// ServeRPC implements oncrpc.Handler.
func (s server) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	switch call.Procedure {
	case procNull:
		return oncrpc.Success
	case procGetQuota, procGetActiveQuota:
	default:
		return oncrpc.ProcUnavail
	}
	q := query{path: call.Args.String(maxPath), kind: typeUser}
	if call.Version == 2 {
		q.kind = call.Args.Uint32()
	}
	if q.id = call.Args.Uint32(); call.Args.Err() != nil {
		return oncrpc.GarbageArgs
	}
	return s.Serve(call, func() (oncrpc.AcceptStat, exports.Pause) {
		switch quota, err := s.lookup(call, q); {
		case errors.Is(err, cluster.EAGAIN):
			return shared.Drop(call), exports.Pause{} // the protocol has no status for "try again"
		case errors.Is(err, cluster.EPERM), errors.Is(err, guard.ErrFlavor):
			reply.Uint32(statusPerm)
		case err != nil || !quota.Set:
			reply.Uint32(statusNoQuota)
		default:
			encode(reply, &quota)
		}
		return oncrpc.Success, exports.Pause{}
	})
}

// lookup uses the path only to find the volume and to choose among the trees that the user owns or may
// write in. A volume that is not exported to the caller looks like one that does not exist.
func (s server) lookup(call *oncrpc.Call, q query) (none vfs.Quota, _ error) {
	user, err := s.User(call)
	if err != nil || q.kind > typeGroup {
		return none, err
	}
	if call.Cred.Sys == nil && call.Cred.GSS == nil {
		return none, cluster.EPERM // any other call is larger than its reply
	}
	ctx, cancel := context.WithTimeout(call.Context(), callTimeout)
	defer cancel()
	r := vfs.NewRequest(ctx, vfs.Cred{})
	name, rest, _ := strings.Cut(strings.TrimLeft(q.path, "/"), "/")
	root, _, err := s.FS.Lookup(r, vfs.Root, name)
	view := s.Guard.View(call)
	id, dir := view.VolumeAt(root.Volume, rest)
	if err == nil && id != root.Volume {
		root, _, err = s.FS.VolumeRoot(r, id)
	}
	if err != nil || root == vfs.Root || view.Absent(root.Volume) != nil {
		return none, err
	}
	creds, err := view.CredsIn(root.Volume, user)
	if len(creds) == 0 {
		return none, err
	}
	caller := slices.IndexFunc(creds, q.allows)
	if caller < 0 {
		return none, cluster.EPERM
	}
	quota, err := s.FS.OwnerQuota(r, root, q.id, q.kind == typeGroup)
	hasLimits := quota.Hard != none.Hard || quota.Soft != none.Soft
	if err != nil || hasLimits || q.kind == typeGroup {
		return quota, err
	}
	// quota(1) asks about only one of a volume's mounts, which need not be the user's home.
	*r.Cred() = creds[caller]
	home, err := s.FS.HomeQuota(r, root, dir, q.id)
	if err == nil && !home.Set {
		return quota, nil
	}
	return home, err
}

func (q query) allows(c vfs.Cred) bool {
	return c.Root() || q.kind == typeUser && c.UID == q.id || q.kind == typeGroup && c.InGroup(q.id)
}

// encode appends a quota. Its fields have 32 bits, so large ones need larger blocks.
func encode(e *xdr.Encoder, q *vfs.Quota) {
	block := uint64(1024)
	for block < 1<<30 && max(q.Hard.Bytes, q.Soft.Bytes, q.Used.Bytes)/block >= math.MaxUint32 {
		block *= 2
	}
	blocks := func(n uint64) uint64 { return n/block + min(1, n%block) }
	const active = 1
	for _, n := range [...]uint64{
		statusOK, block, active,
		blocks(q.Hard.Bytes), blocks(q.Soft.Bytes), blocks(q.Used.Bytes),
		q.Hard.Inodes, q.Soft.Inodes, q.Used.Inodes,
	} {
		e.Uint32(uint32(min(n, math.MaxUint32)))
	}
	e.Uint32(graceLeft(q, q.GraceEnds.Bytes))
	e.Uint32(graceLeft(q, q.GraceEnds.Inodes))
}

// graceLeft returns the seconds until a grace period ends, or 0 if none has begun. Linux reads the
// field as a signed number, and shows a negative one as an expired period.
func graceLeft(q *vfs.Quota, end cluster.Time) uint32 {
	if end == 0 {
		return 0
	}
	left := q.Until(end)
	seconds := int32(-1)
	if left > 0 {
		seconds = int32(min(math.Ceil(left.Seconds()), math.MaxInt32))
	}
	return uint32(seconds)
}
