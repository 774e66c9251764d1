package nfs4

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// delaysMove reports whether a stored record makes moves wait.
func (r *memRegistry) delaysMove() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for client, record := range r.records {
		if state.PeerAtRisk(vfs.ClientRecord{ID: client, Record: record}) != "" {
			return true
		}
	}
	return false
}

// TestWhichSessionsDelayMoves checks that a client delays moves as soon as it has a session, unless it
// announces support for migration and is not Linux.
func TestWhichSessionsDelayMoves(t *testing.T) {
	for _, c := range []struct {
		owner  string
		flags  uint32
		delays bool
	}{
		{"program", proto.ExchgIDFlagSuppMovedRefer, true},
		{"program", proto.ExchgIDFlagSuppMovedMigr, false},
		{"Linux NFSv4.2 host", proto.ExchgIDFlagSuppMovedRefer, true},
		{"Linux NFSv4.2 host", proto.ExchgIDFlagSuppMovedMigr, true},
	} {
		reg := newRegistry()
		r := newRig(t, reg.with)
		r.mountWithFlags(r.dial(), c.owner, 1, c.flags)
		if got := reg.delaysMove(); got != c.delays {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestLinuxV40DelaysEveryMove(t *testing.T) {
	reg := newRegistry()
	r := newRig(t, reg.with)
	r.mounted(client.Options{V40: true, Owner: []byte("host")})
	if reg.delaysMove() {
		t.Error("a client that is not Linux delays a move")
	}
	r.mounted(client.Options{V40: true, Owner: []byte("Linux NFSv4.0 host/192.0.2.1")})
	if !reg.delaysMove() {
		t.Error("Linux delays no move")
	}
}
