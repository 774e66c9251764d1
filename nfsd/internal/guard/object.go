package guard

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
)

// An Object is a file as one caller has reached it.
type Object struct {
	Handle
	grant  *grant // nil: a pseudo-directory
	absent *vfs.Absent
}

// Absent returns the object's volume if another pool served it when the View returned the object,
// and otherwise nil. Such an object is Pseudo, and a server may reveal nothing but its location.
func (o *Object) Absent() *vfs.Absent { return o.absent }

// Pseudo reports whether o is an unexported directory that leads to an export. A server
// may return its attributes and pass it to the View, and must refuse everything else.
func (o *Object) Pseudo() bool { return o.grant == nil }

// ReadOnly reports whether changes to o must fail with EROFS.
func (o *Object) ReadOnly() bool {
	return o.grant == nil || o.grant.ReadOnly || o.grant.refusal != nil || !o.File.Live() && !o.File.IsControlDir()
}

// ChangeWaits reports whether a change to o by the user, before squashing, must be retried later. A rule whose name
// lookup has no answer would allow the change, or make it as another user. A server checks this before ReadOnly.
func (o *Object) ChangeWaits(user vfs.Cred) bool {
	return o.mayBeWritable() || o.MayTrust(user) && !o.ReadOnly()
}

func (o *Object) mayBeWritable() bool {
	return o.grant != nil && o.grant.mayBeWritable && o.File.Live()
}

// MayTrust reports whether the user is root, and is squashed only until a name lookup has an
// answer. A request that lacks permission must then be retried later.
func (o *Object) MayTrust(user vfs.Cred) bool {
	return o.grant != nil && o.grant.mayTrustRoot && user.UID == 0
}

// Refusal returns the error with which the View refused o, or nil.
func (o *Object) Refusal() error {
	if o.grant == nil {
		return nil
	}
	return o.grant.refusal
}

// InsecureLocks returns o as a lock request sees it, if its export exempts the caller's
// lock requests from sec= and xprtsec=. The caller's flavor is then AUTH_SYS.
func (o *Object) InsecureLocks() (_ Object, exempt bool) {
	if o.grant == nil || o.grant.locks == nil {
		return Object{}, false
	}
	return Object{Handle: o.Handle, grant: o.grant.locks}, true
}

// SameExport reports whether one export governs both objects, which must come from one
// View. If not, RENAME and LINK must fail with EXDEV.
func (o *Object) SameExport(other *Object) bool { return o.grant == other.grant }

// Subdirectory returns the exported subdirectory that governs o, or the zero File.
func (o *Object) Subdirectory() vfs.File {
	if o.grant == nil {
		return vfs.File{}
	}
	return o.grant.scope
}

// Access answers ACCESS for o, which has attributes a. It returns those of the wanted vfs.Access
// bits that the permissions allow, without the rights to change anything that is read-only.
// A device, FIFO or socket keeps those rights, because writing to it changes nothing on the server.
//
// Clients cache the answer and refuse programs by it. So it includes what an undecided rule would allow
// the user, and the request that uses such a right waits. A client's root can read that client's cache anyway.
func (v *View) Access(r *vfs.Request, user vfs.Cred, o *Object, a *vfs.Attr, want uint32) (uint32, error) {
	if o.MayTrust(user) {
		*r.Cred() = user
		defer o.ActAs(r, user)
	}
	readOnly := o.ReadOnly() && !o.mayBeWritable()
	stored := a.Type == cluster.TypeRegular || a.Type == cluster.TypeDirectory || a.Type == cluster.TypeSymlink
	if stored && (readOnly || v.guard.fs.Immutable(o.File, a)) {
		want &^= vfs.AccessModify | vfs.AccessExtend | vfs.AccessDelete
	}
	return v.guard.fs.Access(r, o.File, want)
}

// ActAs makes r a request of user in o's export.
func (o *Object) ActAs(r *vfs.Request, user vfs.Cred) {
	*r.Cred() = o.Cred(user)
	r.SetExport(o.Subdirectory())
	r.SetControl(o.controlGrant(user))
}

// Cred returns the credential with which user acts on o. In a pseudo-directory that is
// root, so that the modes of its ancestors do not make an export unreachable.
func (o *Object) Cred(user vfs.Cred) vfs.Cred {
	g := o.grant
	switch {
	case g == nil:
		return vfs.Cred{}
	case g.AllSquash:
		return vfs.Cred{UID: g.options.AnonUID, GID: g.options.AnonGID}
	case !g.RootSquash:
		return user
	}
	if user.UID == 0 {
		user.UID = g.options.AnonUID
	}
	if user.GID == 0 {
		user.GID = g.options.AnonGID
	}
	if slices.Contains(user.GIDs, 0) {
		user.GIDs = slices.Clone(user.GIDs)
		for i, gid := range user.GIDs {
			if gid == 0 {
				user.GIDs[i] = g.options.AnonGID
			}
		}
	}
	return user
}

// Flavors returns the export's sec= list, or nothing if it allows all the server's flavors.
func (o *Object) Flavors() []exports.Security {
	if o.grant == nil || o.grant.pending() {
		return nil
	}
	return o.grant.options.Security
}

// Limiter returns the client's limiter in o's export, or nil outside the exports.
func (o *Object) Limiter() *exports.Limiter {
	if o.grant == nil {
		return nil
	}
	return o.grant.limiter
}

// slotBits is the number of low bits of an origin's slot that protocols use.
const slotBits = 12

// Origin returns the idempotency key for changing o. Each exported subdirectory has its own
// slots, so that a false retransmission cannot fetch a file created in another export.
func (o *Object) Origin(origin vfs.Origin) vfs.Origin {
	if dir := o.Subdirectory(); dir.Ino != 0 {
		origin.Slot += uint32(dir.Ino%(1<<(32-slotBits)-1)+1) << slotBits
	}
	return origin
}
