package nfs4

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// statusFenced says that another front-end serves the identity: the request must
// not be answered. It is never sent.
const statusFenced = proto.Status(1<<32 - 3)

// statusOf maps the file system's errors to NFS statuses. All others become SERVERFAULT.
var statusOf = map[cluster.Errno]proto.Status{
	cluster.OK:           proto.OK,
	cluster.EPERM:        proto.ErrPerm,
	cluster.ENOENT:       proto.ErrNoent,
	cluster.EIO:          proto.ErrIO,
	cluster.EACCES:       proto.ErrAccess,
	cluster.EEXIST:       proto.ErrExist,
	cluster.EXDEV:        proto.ErrXdev,
	cluster.ENOTDIR:      proto.ErrNotdir,
	cluster.EISDIR:       proto.ErrIsdir,
	cluster.EINVAL:       proto.ErrInval,
	cluster.EFBIG:        proto.ErrFbig,
	cluster.ENOSPC:       proto.ErrNospc,
	cluster.EROFS:        proto.ErrRofs,
	cluster.EMLINK:       proto.ErrMlink,
	cluster.ENAMETOOLONG: proto.ErrNametoolong,
	cluster.ENOTEMPTY:    proto.ErrNotempty,
	cluster.EDQUOT:       proto.ErrDquot,
	cluster.ESTALE:       proto.ErrStale,
	cluster.EBADHANDLE:   proto.ErrBadhandle,
	cluster.ENOTSUP:      proto.ErrNotsupp,
	cluster.ELOCKED:      proto.ErrDenied,
	cluster.ELOOP:        proto.ErrInval, // as in rename(2)
	cluster.ENXIO:        proto.ErrNxio,
	cluster.ENODATA:      proto.ErrNoxattr,
	cluster.EBADNAME:     proto.ErrBadchar,
	cluster.ESYMLINK:     proto.ErrSymlink,
	cluster.EFENCED:      statusFenced,
	cluster.ESHARE:       proto.ErrShareDenied,
	cluster.ERETRY:       proto.ErrDelay,
	cluster.EAGAIN:       proto.ErrDelay,
	cluster.EDELEG:       proto.ErrDelay,
	cluster.ECONFLICT:    proto.ErrDelay,
	cluster.ECORRUPT:     proto.ErrIO,
	cluster.ENOBLOB:      proto.ErrIO,
	cluster.EDISK:        proto.ErrIO,
}

// status converts an error from the file system. An error that is not an Errno is a transient
// failure of the cluster, and makes the client retry.
func status(err error) proto.Status {
	if err == nil {
		return proto.OK
	}
	if errors.Is(err, guard.ErrFlavor) {
		return proto.ErrWrongsec
	}
	if errors.Is(err, vfs.ErrAbsent) { // the volume has left during the request, so its repetition gets absentStatus
		return proto.ErrDelay
	}
	errno, ok := errors.AsType[cluster.Errno](err)
	if !ok {
		return proto.ErrDelay
	}
	if st, ok := statusOf[errno]; ok {
		return st
	}
	return proto.ErrServerfault
}

// errno returns err's Errno, or OK if it has none.
func errno(err error) cluster.Errno {
	e, _ := errors.AsType[cluster.Errno](err)
	return e
}
