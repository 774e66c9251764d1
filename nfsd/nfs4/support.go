package nfs4

import "github.com/hawserfs/hawser/nfsd/proto"

// Support says how the server handles an operation.
type Support uint8

// The values of Support.
const (
	Illegal      Support = iota // not in the minor version: NFS4ERR_OP_ILLEGAL
	NotSupported                // NFS4ERR_NOTSUPP
	Supported                   // it is executed
)

// OpSupport returns how an operation is handled in NFSv4.0 (0), 4.1 (1) or 4.2 (2), according to
// the dispatch tables.
func OpSupport(op proto.Op, minor uint32) Support {
	switch o := lookupOp(op, minor); {
	case o == nil:
		return Illegal
	case o.do == nil:
		return NotSupported
	}
	return Supported
}

// AttrSupport returns whether an attribute can be read, and whether it can be set, in
// NFSv4.0 (0), 4.1 (1) or 4.2 (2).
func AttrSupport(attr int, minor uint32) (read, write bool) {
	if attr < 0 || attr >= proto.NumAttrs {
		return false, false
	}
	can, set := supported(minor), settable(minor)
	return can.has(attr) && !writeOnly.has(attr), set.has(attr)
}
