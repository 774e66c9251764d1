package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// wantUserGranted checks whether a user may use an open of theFile without a permission check.
func wantUserGranted(t *testing.T, m *Manager, c *Client, sid Stateid, access, uid uint32, want bool) {
	t.Helper()
	mustCheck, st := m.CheckIO(c, sid, theFile, access, uid)
	if st != proto.OK || mustCheck == want {
		t.Errorf("user %d with access %d: got a permission check %v and %v", uid, access, mustCheck, st)
	}
}

// TestUserGrantsAccumulate checks that a user's permission checks add up, but only those for the open's own client and file.
func TestUserGrantsAccumulate(t *testing.T) {
	m, a, b := delegationHolders(t)
	sid, _ := open(m, a, "o", theFile, both, 0)
	m.Authorize(a, sid, theFile, proto.ShareAccessRead, 8)
	m.Authorize(b, sid, theFile, proto.ShareAccessWrite, 8)
	m.Authorize(a, sid, another, proto.ShareAccessWrite, 8)
	wantUserGranted(t, m, a, sid, proto.ShareAccessWrite, 8, false)
	m.Authorize(a, sid, theFile, proto.ShareAccessWrite, 8)
	wantUserGranted(t, m, a, sid, both, 8, true)
}

// TestUserGrantsAreBounded checks that an open remembers maxGrants users, of whom the first is its opener.
func TestUserGrantsAreBounded(t *testing.T) {
	m, a, _ := delegationHolders(t)
	sid, _ := open(m, a, "o", theFile, both, 0)
	for uid := range uint32(maxGrants + 1) {
		m.Authorize(a, sid, theFile, both, uid)
		wantUserGranted(t, m, a, sid, both, uid, uid < maxGrants)
	}
}

// TestUserGrantsEndWithDowngrade downgrades an open to reading, and lets its opener upgrade it again. Another user must not
// regain write access with that.
func TestUserGrantsEndWithDowngrade(t *testing.T) {
	m, a, _ := delegationHolders(t)
	open(m, a, "o", theFile, proto.ShareAccessRead, 0)
	sid, _ := open(m, a, "o", theFile, both, 0)
	m.Authorize(a, sid, theFile, both, 8)
	m.Downgrade(a, sid, theFile, proto.ShareAccessRead, 0, false)
	sid, _ = open(m, a, "o", theFile, both, 0)
	wantUserGranted(t, m, a, sid, proto.ShareAccessRead, 8, true)
	wantUserGranted(t, m, a, sid, proto.ShareAccessWrite, 8, false)
}
