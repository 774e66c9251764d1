package mount

import (
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Values of mountstat3.
const (
	statusOK          = 0
	statusNoEnt       = 2
	statusIO          = 5
	statusAccess      = 13
	statusNotDir      = 20
	statusInval       = 22
	statusNameTooLong = 63
)

var statuses = map[cluster.Errno]uint32{
	cluster.ENOENT: statusNoEnt, cluster.ESTALE: statusNoEnt, cluster.EIO: statusIO,
	cluster.EACCES: statusAccess, cluster.EPERM: statusAccess, cluster.ENOTDIR: statusNotDir,
	cluster.EINVAL: statusInval, cluster.EBADNAME: statusInval, cluster.ENAMETOOLONG: statusNameTooLong,
}

// flavorNumbers includes the pseudo-flavors of Kerberos (RFC 7530 §3.2.1.1).
var flavorNumbers = map[exports.Flavor]uint32{
	exports.None: 0, exports.Sys: 1, exports.Krb5: 390003, exports.Krb5i: 390004, exports.Krb5p: 390005,
}

var nobody = vfs.Cred{UID: 65534, GID: 65534}

// mnt answers MNT. It returns an error, and appends nothing, if the client should retry.
func (s *server) mnt(r *vfs.Request, call *oncrpc.Call, path string, reply *xdr.Encoder) error {
	// Kerberos clients send MNT with AUTH_SYS. If that flavor is disabled, they are nobody.
	_, err := s.User(call)
	if err != nil && !errors.Is(err, guard.ErrFlavor) {
		return err
	}
	dir, err := walker{s.FS, s.Guard.View(call), r, err == nil}.resolve(path)
	if errors.Is(err, cluster.EACCES) && call.Transport == oncrpc.TransportNone {
		// Clients send MNT in cleartext even if they then use TLS. The handle grants nothing.
		secured := *call
		secured.Transport = oncrpc.TransportMTLS
		if o, e := (walker{s.FS, s.Guard.View(&secured), r, false}).resolve(path); e == nil {
			dir, err = o, nil
		} else if _, absent := errors.AsType[*absentError](e); absent {
			err = e
		}
	}
	if absent, ok := errors.AsType[*absentError](err); ok {
		err = s.RefuseAbsent(call, absent.volume, absent.path)
	}
	flavors := s.flavors(&dir)
	if err == nil && len(flavors) == 0 {
		err = cluster.EACCES
	}
	if err != nil {
		var errno cluster.Errno
		if !errors.As(err, &errno) || statuses[errno] == statusOK {
			s.Guard.View(call).NoteDelay()
			return err
		}
		reply.Uint32(statuses[errno])
		return nil
	}
	reply.Uint32(statusOK)
	reply.Opaque(s.Guard.AppendHandle(nil, dir.Handle))
	reply.Uint32(uint32(len(flavors)))
	for _, f := range flavors {
		reply.Uint32(flavorNumbers[f])
	}
	return nil
}

func (s *server) enabled(f exports.Flavor) bool {
	if f == exports.None {
		f = exports.Sys
	}
	return slices.Contains(s.Flavors, f)
}

// flavors returns the flavors with which NFS serves dir, in order of preference.
func (s *server) flavors(dir *guard.Object) (list []exports.Flavor) {
	if len(dir.Flavors()) == 0 {
		return s.Flavors
	}
	for _, sec := range dir.Flavors() {
		if s.enabled(sec.Flavor) {
			list = append(list, sec.Flavor)
		}
	}
	return list
}
