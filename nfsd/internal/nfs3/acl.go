package nfs3

import (
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// NFSACL is the side protocol with which NFSv3 clients read and set POSIX ACLs. No RFC defines it.
// It has the handles and statuses of NFSv3, and shares its connections.
const (
	aclProgram = 100227

	// The bits of a call's mask.
	aclAccess       = 0x1
	aclAccessCount  = 0x2
	aclDefault      = 0x4
	aclDefaultCount = 0x8
	aclAllBits      = 0xf

	defaultTag     = 0x1000 // marks the entries of a default ACL
	maxWireEntries = 1024
	wireEntrySize  = 12
)

// ACLProgram returns the NFSACL program that accompanies p.
func (p *Program) ACLProgram() oncrpc.Program {
	return oncrpc.Program{Number: aclProgram, MinVersion: Version, MaxVersion: Version, Handler: aclHandler{p}}
}

type aclHandler struct{ p *Program }

// aclProcedures has the row of the table of procedures for each procedure number of NFSACL.
var aclProcedures = [...]uint32{procNull, procGetACL, procSetACL}

// ServeRPC implements oncrpc.Handler. During the call, its Procedure is the row in the table, so
// that the reply cache and the meter can tell it from a call of NFSv3.
func (h aclHandler) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	number := call.Procedure
	if number >= uint32(len(aclProcedures)) {
		return oncrpc.ProcUnavail
	}
	defer func() { call.Procedure = number }()
	call.Procedure = aclProcedures[number]
	return h.p.serve(call, reply)
}

// isACLCall reports whether the request is a call of NFSACL. Linux does not repeat those after NFS3ERR_JUKEBOX, but
// gives the program the error 528. So a total does not refuse them, and one that cannot be executed yet goes unanswered.
func (r *request) isACLCall() bool {
	return r.proc == &procedures[procGetACL] || r.proc == &procedures[procSetACL]
}

// decodeACL reads the arguments of GETACL or SETACL after the handle. Linux pads those of SETACL.
func (a *args) decodeACL(proc uint32, d *xdr.Decoder) {
	a.count = d.Uint32()
	if a.count&^aclAllBits != 0 {
		a.invalid = errInval
	}
	if proc == procSetACL {
		a.acl.Access = a.decodeACLEntries(d, aclAccess)
		a.acl.Default = a.decodeACLEntries(d, aclDefault)
	}
}

// decodeACLEntries reads a list, and discards it unless the mask has its bit.
func (a *args) decodeACLEntries(d *xdr.Decoder, bit uint32) (list []acl.POSIXEntry) {
	announced := d.Uint32()
	count := d.Count(maxWireEntries, wireEntrySize)
	if a.count&bit == 0 {
		d.Skip(count * wireEntrySize)
		return nil
	}
	if announced != uint32(count) {
		a.invalid = errInval
	}
	for range count {
		tag, id, bits := d.Uint32()&^defaultTag, d.Uint32(), d.Uint32()
		if tag > uint32(acl.POSIXOthers) {
			a.invalid = errInval
		}
		if acl.POSIXTag(tag) == acl.POSIXMask {
			bits &= 7 // Solaris sets other bits too
		}
		list = append(list, acl.POSIXEntry{Tag: acl.POSIXTag(tag), ID: id, Bits: bits})
	}
	return list
}

// getacl is GETACL.
func (r *request) getacl() error {
	mask, p := r.args.count, acl.ViewOf(&r.obj.attr)
	if mask&(aclAccess|aclAccessCount) == 0 {
		p.Access = nil
	}
	if mask&(aclDefault|aclDefaultCount) == 0 {
		p.Default = nil
	}
	r.putOperand(&r.obj)
	r.e.Uint32(mask)
	r.putACL(p.Access, 0, mask&aclAccess != 0)
	r.putACL(p.Default, defaultTag, mask&aclDefault != 0)
	return nil
}

// putACL appends a canonical list of the first operand. A minimal ACL travels with a mask that equals the group's entry.
func (r *request) putACL(list []acl.POSIXEntry, flag uint32, withEntries bool) {
	if len(list) > 0 && !acl.Extended(list) {
		list = []acl.POSIXEntry{list[0], list[1], {Tag: acl.POSIXMask, Bits: list[1].Bits}, list[2]}
	}
	r.e.Uint32(uint32(len(list)))
	if !withEntries {
		list = nil
	}
	r.e.Uint32(uint32(len(list)))
	for _, e := range list {
		switch e.Tag {
		case acl.POSIXOwner:
			e.ID = r.obj.attr.UID
		case acl.POSIXOwningGroup:
			e.ID = r.obj.attr.GID
		}
		r.e.Uint32(uint32(e.Tag) | flag)
		r.e.Uint32(e.ID)
		r.e.Uint32(e.Bits)
	}
}

// setacl is SETACL. Linux also sends it by itself, after a CREATE (see reopen.go), and fails the create if
// that call fails. The first row that fits decides:
//
//	The call                                                  The reply
//	changes nothing, as when it repeats an inherited ACL      success for any user, without a commit
//	is the expected echo of an existing or a new object       NFS3ERR_NOTSUPP, which an open ignores
//	is suspect: it may be an echo, and is the first attempt   NFS3ERR_STALE, after which Linux repeats the system call
//	changes only the mode                                     that of a chmod
//	changes a protected NFSv4 ACL                             see protectedChange
//	is any other                                              that of storing the POSIX ACL
func (r *request) setacl() (err error) {
	r.args.set, err = r.decideACL()
	if err == nil && r.args.set.Mask == 0 {
		r.needless = true
		r.putOperand(&r.obj)
		return nil
	}
	if err == nil {
		err = r.recall(r.obj.File, recall.Modify)
	}
	if err = r.submit(err); err != nil {
		return err
	}
	attr, err := r.fs.Setattr(&r.req, r.obj.File, r.args.set, false)
	if err == nil {
		r.p.reopens.forgetRefusal(r.openerOf(r.obj.File))
		r.putPostOp(r.obj.File, &attr)
	}
	return err
}

// decideACL returns the change that a SETACL is to make, which is zero if there is none.
func (r *request) decideACL() (vfs.SetAttr, error) {
	a := &r.obj.attr
	sent, err := r.args.acl.Canonical()
	switch {
	case a.Type == cluster.TypeSymlink:
		return vfs.SetAttr{}, errNotsupp
	case errors.Is(err, acl.ErrTooLong):
		return vfs.SetAttr{}, errNospc
	case err != nil || a.Type != cluster.TypeDirectory && len(sent.Default) > 0:
		return vfs.SetAttr{}, errInval
	}
	change, err := r.aclChange(sent)
	harmless := err == nil && change.Mask == 0
	if refusal := r.refuseEcho(sent, harmless); refusal != nil {
		return vfs.SetAttr{}, refusal
	}
	return change, err
}

// aclChange returns what a POSIX ACL means for the first operand, whoever has sent it. The result is zero if nothing changes.
func (r *request) aclChange(want acl.POSIX) (vfs.SetAttr, error) {
	a := &r.obj.attr
	have := acl.ViewOf(a)
	if r.args.count&aclAccess == 0 && acl.Extended(have.Access) {
		want.Access = have.Access
	}
	if r.args.count&aclDefault == 0 {
		want.Default = have.Default
	}
	if len(want.Access) == 0 && !acl.Extended(have.Access) {
		have.Access = nil // there is no ACL to remove
	}
	if have.Equal(want) {
		return vfs.SetAttr{}, nil
	}
	if mode, ok := acl.AsChmod(a, want.Access); ok && slices.Equal(have.Default, want.Default) {
		return vfs.SetAttr{Mask: cluster.SetMode, Mode: mode}, nil
	}
	if have.Protected {
		return protectedChange(a, have.POSIX, want)
	}
	return vfs.SetAttr{Mask: cluster.SetACL, ACL: want.Encode()}, nil
}

// protectedChange is aclChange for a protected ACL, of which only the inheritance can be removed.
//
// Linux ignores NFS3ERR_NOTSUPP while it creates a file. But setfacl reports success after that status too, if it was removing
// the default ACL or setting a minimal access ACL. After NFS3ERR_INVAL it fails, while cp -p still falls back to chmod.
func protectedChange(a *cluster.Attr, have, want acl.POSIX) (vfs.SetAttr, error) {
	removesDefault := len(have.Default) > 0 && len(want.Default) == 0
	if removesDefault && slices.Equal(have.Access, want.Access) {
		if own, ok := acl.WithoutInheritance(a); ok {
			return vfs.SetAttr{Mask: cluster.SetACL, ACL: own}, nil
		}
	}
	minimal := !acl.Extended(want.Access)
	removesNamed := minimal && len(want.Access) > 0 && acl.Extended(have.Access)
	onlyMode := minimal && len(want.Default) == 0
	if removesDefault || removesNamed || onlyMode {
		return vfs.SetAttr{}, errInval
	}
	return vfs.SetAttr{}, errNotsupp
}
