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
func (s *Server) mnt(r *vfs.Request, call *oncrpc.Call, path string, reply *xdr.Encoder) error {
	if g := call.Cred.GSS; g != nil && g.Unresolved {
		return cluster.EAGAIN
	}
	dir, err := walker{s.cfg.FS, s.cfg.Guard.View(call), r, s.user(&call.Cred)}.resolve(path)
	if errors.Is(err, cluster.EACCES) && call.Transport == oncrpc.TransportNone {
		// Clients send MNT in cleartext even if they then use TLS. The handle grants nothing.
		secured := *call
		secured.Transport = oncrpc.TransportMTLS
		if o, e := (walker{s.cfg.FS, s.cfg.Guard.View(&secured), r, nobody}).resolve(path); e == nil {
			dir, err = o, nil
		}
	}
	flavors := s.flavors(&dir)
	if err == nil && len(flavors) == 0 {
		err = cluster.EACCES
	}
	if err != nil {
		var errno cluster.Errno
		if !errors.As(err, &errno) || statuses[errno] == statusOK {
			return err
		}
		reply.Uint32(statuses[errno])
		return nil
	}
	reply.Uint32(statusOK)
	reply.Opaque(s.cfg.Guard.AppendHandle(nil, dir.Handle))
	reply.Uint32(uint32(len(flavors)))
	for _, f := range flavors {
		reply.Uint32(flavorNumbers[f])
	}
	return nil
}

// user returns the caller before squashing. Kerberos clients send MNT with AUTH_SYS, so a
// server that does not trust that flavor still serves them, as nobody.
func (s *Server) user(cred *oncrpc.Cred) vfs.Cred {
	switch {
	case cred.GSS != nil:
		return vfs.Cred{UID: cred.GSS.UID, GID: cred.GSS.GID, GIDs: cred.GSS.GIDs}
	case cred.Sys != nil && s.enabled(exports.Sys):
		return vfs.Cred{UID: cred.Sys.UID, GID: cred.Sys.GID, GIDs: cred.Sys.GIDs}
	}
	return nobody
}

func (s *Server) enabled(f exports.Flavor) bool {
	if f == exports.None {
		f = exports.Sys
	}
	return slices.Contains(s.cfg.Flavors, f)
}

// flavors returns the flavors with which NFS serves dir, in order of preference.
func (s *Server) flavors(dir *guard.Object) (list []exports.Flavor) {
	if len(dir.Flavors()) == 0 {
		return s.cfg.Flavors
	}
	for _, sec := range dir.Flavors() {
		if s.enabled(sec.Flavor) {
			list = append(list, sec.Flavor)
		}
	}
	return list
}
