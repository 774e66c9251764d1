package nfs4

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestDeniedOwnerFitsLinux lets a lock conflict with owners of two lengths. The reply must name
// an owner as long as those of Linux, and must not be longer for any other.
func TestDeniedOwnerFitsLinux(t *testing.T) {
	for _, length := range []int{20, 44} {
		r := newRig(t, nil)
		holder, rival, owner := r.newSession("holder"), r.newSession("rival"), strings.Repeat("o", length)
		how := openHow{create: true, name: "f", access: toWrite}
		held, wanted := holder.mustOpen(holder.root(), how), rival.mustOpen(rival.root(), how)
		if _, st := holder.lock(held.fh, lockArgs{kind: proto.WriteLt, len: 1, owner: owner, sid: held.sid}); st != proto.OK {
			t.Fatal(st)
		}
		st, d := rival.one(wanted.fh, proto.OpLock, lockOp(rival, wanted.sid, proto.WriteLt))
		if st != proto.ErrDenied {
			t.Fatalf("the rival has got %v", st)
		}
		d.Skip(8 + 8 + 4 + 8) // the range, the type and the client
		if got := string(d.Opaque(proto.OpaqueLimit)); len(got) > 20 || length == 20 && got != owner {
			t.Errorf("for an owner of %d bytes, the reply names %q", length, got)
		}
	}
}
