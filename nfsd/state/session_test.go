package state

import (
	"encoding/binary"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestSessionIDsDiffer creates sessions that differ in only their order or their front-end.
// Their ids must all differ, and begin with the client's id.
func TestSessionIDsDiffer(t *testing.T) {
	seen := map[SessionID]string{}
	create := func(name string, m *Manager) {
		t.Helper()
		x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Minor: 1})
		r, _ := m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks})
		if r.Status != proto.OK || seen[r.ID] != "" || binary.BigEndian.Uint64(r.ID[:]) != x.ClientID {
			t.Errorf("%s: got %v and the id %x, which is that of %q", name, r.Status, r.ID, seen[r.ID])
		}
		seen[r.ID] = name
	}
	m := newManager()
	create("the first", m)
	create("after a failover", failOver(t, m))
	create("the second", m)
}

// TestSessionLimitsAreNegotiated asks for more than each limit of the server, and then tries the boundaries of what is usable.
func TestSessionLimitsAreNegotiated(t *testing.T) {
	most, huge := ChannelAttrs{5000, 4000, 3000, 20, 10}, ChannelAttrs{9000, 8000, 7000, 60, 50}
	least, tiny := ChannelAttrs{minChannelSize, minChannelSize, 0, minCallbackOps, 1}, ChannelAttrs{MaxRequest: 1}
	for name, k := range map[string]struct {
		fore, back, wantFore, wantBack ChannelAttrs
		want                           proto.Status
	}{
		"too much":                 {huge, huge, most, ChannelAttrs{9000, 8000, 0, 60, 50}, proto.OK},
		"the least":                {least, least, least, least, proto.OK},
		"no operations":            {fore: ChannelAttrs{5000, 4000, 3000, 0, 10}, want: proto.ErrInval},
		"no slots":                 {fore: ChannelAttrs{5000, 4000, 3000, 20, 0}, want: proto.ErrInval},
		"an unusable back channel": {fore: most, back: tiny, want: proto.ErrToosmall},
	} {
		m := newManager()
		m.cfg.Fore = most
		x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a")})
		r, _ := m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: 1, Fore: k.fore, Back: k.back})
		if r.Status != k.want || r.Fore != k.wantFore || r.Back != k.wantBack {
			t.Errorf("%s: got %+v", name, r)
		}
		m.EachSession(func(s *Session) {
			if s.Fore != r.Fore || s.Back != r.Back {
				t.Errorf("%s: the session has %+v and %+v", name, s.Fore, s.Back)
			}
		})
	}
}

// TestSessionSupersedesOldIncarnation sends CREATE_SESSIONs for a client that has rebooted. Superseded must
// name the old incarnation for exactly the request that drops it.
func TestSessionSupersedesOldIncarnation(t *testing.T) {
	m := enrolManager()
	old := enrolled(t, m, "a", 1)
	x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Verifier: 42, Minor: 1})
	for _, k := range []struct {
		name  string
		args  CreateSessionArgs
		want  proto.Status
		drops uint64
	}{
		{"misordered", CreateSessionArgs{Sequence: 5}, proto.ErrSeqMisordered, 0},
		{"invalid", CreateSessionArgs{Sequence: 1, Flags: 8}, proto.ErrInval, 0},
		{"a retry", CreateSessionArgs{Sequence: 1}, proto.ErrInval, 0},
		{"a retry by another principal", CreateSessionArgs{Sequence: 1, Principal: bob}, proto.ErrInval, 0},
		{"valid", CreateSessionArgs{Sequence: 2}, proto.OK, old.ID},
		{"a second session", CreateSessionArgs{Sequence: 3}, proto.OK, 0},
	} {
		k.args.ClientID, k.args.Fore = x.ClientID, asks
		predicted := m.Superseded(k.args)
		r, gone := m.CreateSession(0, k.args)
		if r.Status != k.want || predicted != k.drops || (len(gone) == 1) != (k.drops != 0) {
			t.Errorf("%s: got %v and %+v, after the prediction %#x", k.name, r.Status, gone, predicted)
		}
	}
}

// TestSessionIsDestroyedOnce destroys one of two sessions twice. The other must be left.
func TestSessionIsDestroyedOnce(t *testing.T) {
	m := newManager()
	_, destroyed := confirm(t, m, 0, "a")
	_, kept := confirm(t, m, 0, "a")
	for _, want := range []proto.Status{proto.OK, proto.ErrBadsession} {
		if st := m.DestroySession(&destroyed.ID); st != want {
			t.Errorf("got %v, want %v", st, want)
		}
	}
	var left []*Session
	m.EachSession(func(s *Session) { left = append(left, s) })
	if len(left) != 1 || left[0] != kept {
		t.Errorf("%d sessions are left", len(left))
	}
}
