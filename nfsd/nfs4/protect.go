package nfs4

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// enforcedOps is the second word of spo_must_enforce. Linux accepts no other operation in it.
const enforcedOps = 1<<(proto.OpBindConnToSession-32) | 1<<(proto.OpExchangeID-32) | 1<<(proto.OpCreateSession-32) |

	1<<(proto.OpDestroySession-32) | 1<<(proto.OpDestroyClientid-32)

// machineCred returns the caller's credential for SP4_MACH_CRED.
func (c *compound) machineCred() state.MachineCred {
	if flavorOf(&c.call.Cred)&(Krb5i|Krb5p) == 0 {
		return state.MachineCred{}
	}
	return state.NewMachineCred(c.call.Cred.GSS.Principal)
}

// decodeProtectOps decodes a state_protect_ops4 and returns the first word of the reply's
// spo_must_enforce. That must confirm DELEGPURGE on request; no caller can execute it.
func decodeProtectOps(d *xdr.Decoder) (first uint32) {
	for i := range d.Count(maxBitmap, 4) {
		if word := d.Uint32(); i == 0 {
			first = word & (1 << proto.OpDelegpurge)
		}
	}
	decodeBitmap(d)
	return first
}

// encodeProtection appends a state_protect4_r.
func encodeProtection(e *xdr.Encoder, protected bool, first uint32) {
	if !protected {
		e.Uint32(proto.SP4None)
		return
	}
	e.Uint32(proto.SP4MachCred)
	e.Uint32(2)
	e.Uint32(first)
	e.Uint32(enforcedOps)
	e.Uint32(0) // spo_must_allow: the machine gains no access to its users' files
}
