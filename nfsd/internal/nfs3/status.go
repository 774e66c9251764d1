package nfs3

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
)

// A status is an nfsstat3 (RFC 1813 §2.6). Procedures return one where no Errno fits.
type status uint32

const (
	statusOK       status = 0
	errPerm        status = 1
	errNoent       status = 2
	errIO          status = 5
	errNxio        status = 6
	errAccess      status = 13
	errExist       status = 17
	errXdev        status = 18
	errNotdir      status = 20
	errIsdir       status = 21
	errInval       status = 22
	errFbig        status = 27
	errNospc       status = 28
	errRofs        status = 30
	errMlink       status = 31
	errNametoolong status = 63
	errNotempty    status = 66
	errDquot       status = 69
	errStale       status = 70
	errBadhandle   status = 10001
	errNotSync     status = 10002
	errBadCookie   status = 10003
	errNotsupp     status = 10004
	errToosmall    status = 10005
	errServerfault status = 10006
	errBadtype     status = 10007
	errJukebox     status = 10008
)

func (s status) Error() string { return fmt.Sprintf("NFSv3 status %d", uint32(s)) }

var statuses = map[cluster.Errno]status{
	cluster.EPERM:        errPerm,
	cluster.ENOENT:       errNoent,
	cluster.EIO:          errIO,
	cluster.ECORRUPT:     errIO,
	cluster.ENOBLOB:      errIO,
	cluster.EDISK:        errIO,
	cluster.ENXIO:        errNxio,
	cluster.EACCES:       errAccess,
	cluster.EBADNAME:     errAccess, // RFC 1813 §3.2
	cluster.ELOCKED:      errAccess, // a share reservation
	cluster.EEXIST:       errExist,
	cluster.EXDEV:        errXdev,
	cluster.ENOTDIR:      errNotdir,
	cluster.EISDIR:       errIsdir,
	cluster.EINVAL:       errInval,
	cluster.ELOOP:        errInval,
	cluster.ESYMLINK:     errInval,
	cluster.EFBIG:        errFbig,
	cluster.ENOSPC:       errNospc,
	cluster.EROFS:        errRofs,
	cluster.EMLINK:       errMlink,
	cluster.ENAMETOOLONG: errNametoolong,
	cluster.ENOTEMPTY:    errNotempty,
	cluster.EDQUOT:       errDquot,
	cluster.ESTALE:       errStale,
	cluster.EBADHANDLE:   errBadhandle,
	cluster.ENOTSUP:      errNotsupp,
	cluster.EAGAIN:       errJukebox,
	cluster.ERETRY:       errJukebox,
	cluster.EDELEG:       errJukebox,
	cluster.ECONFLICT:    errJukebox,
	cluster.EFENCED:      errJukebox,
}

// statusOf maps an error to its status. An error without an Errno is a transient failure of the cluster.
func statusOf(err error) status {
	if err == nil {
		return statusOK
	}
	if errno, ok := errors.AsType[cluster.Errno](err); ok {
		if st, ok := statuses[errno]; ok {
			return st
		}
		return errServerfault
	}
	if st, ok := errors.AsType[status](err); ok {
		return st
	}
	if errors.Is(err, guard.ErrFlavor) {
		return errAccess
	}
	return errJukebox
}
