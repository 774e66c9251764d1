package billyfs

import (
	"errors"
	"os"
	"syscall"

	"github.com/go-git/go-billy/v5"

	"github.com/hawserfs/hawser/nfsd/proto"
)

var errnos = map[proto.Status]syscall.Errno{
	proto.ErrAccess:      syscall.EACCES,
	proto.ErrDquot:       syscall.EDQUOT,
	proto.ErrExist:       syscall.EEXIST,
	proto.ErrFbig:        syscall.EFBIG,
	proto.ErrInval:       syscall.EINVAL,
	proto.ErrIO:          syscall.EIO,
	proto.ErrIsdir:       syscall.EISDIR,
	proto.ErrMlink:       syscall.EMLINK,
	proto.ErrNametoolong: syscall.ENAMETOOLONG,
	proto.ErrNoent:       syscall.ENOENT,
	proto.ErrNospc:       syscall.ENOSPC,
	proto.ErrNotdir:      syscall.ENOTDIR,
	proto.ErrNotempty:    syscall.ENOTEMPTY,
	proto.ErrNotsupp:     syscall.ENOTSUP,
	proto.ErrOpenmode:    syscall.EBADF,
	proto.ErrPerm:        syscall.EPERM,
	proto.ErrRofs:        syscall.EROFS,
	proto.ErrStale:       syscall.ESTALE,
	proto.ErrWrongType:   syscall.EINVAL,
	proto.ErrXdev:        syscall.EXDEV,
}

// pathError returns err as package os would. ErrCrossedBoundary stays unwrapped,
// because users of billy compare it with ==.
func pathError(op, name string, err error) error {
	if err == nil || errors.Is(err, billy.ErrCrossedBoundary) {
		return err
	}
	if status, ok := errors.AsType[proto.Status](err); ok && errnos[status] != 0 {
		err = errnos[status]
	}
	return &os.PathError{Op: op, Path: name, Err: err}
}
