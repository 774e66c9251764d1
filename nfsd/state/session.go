package state

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/places"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A SessionID is a sessionid4.
type SessionID [proto.SessionIDSize]byte

// ChannelAttrs are the limits of a channel (channel_attrs4); sizes in bytes.
type ChannelAttrs struct {
	MaxRequest, MaxResponse uint32
	MaxCached               uint32 // the size of a cached reply
	MaxOps                  uint32 // in a COMPOUND
	MaxRequests             uint32 // slots
}

// minChannelSize is the lowest usable limit on a channel's requests and replies, in bytes. It
// fits a credential, a SEQUENCE or CB_SEQUENCE, and one operation.
const minChannelSize = 256

// minCallbackOps is the number of operations that a back channel must allow: CB_SEQUENCE and one
// more.
const minCallbackOps = 2

// A Session is a session (RFC 8881 §2.10).
type Session struct {
	ID        SessionID
	Client    *Client
	Fore      ChannelAttrs
	Back      ChannelAttrs
	BackAsked bool // CREATE_SESSION4_FLAG_CONN_BACK_CHAN
	CBProgram uint32
	CBCred    CallbackCred // the credential for callbacks; under Manager.mu
	Attached  any          // the result of Config.Attach
	Places    *places.Pool // of the slots
	slots     []slot
}

// A CallbackCred is the AUTH_SYS credential for callbacks (RFC 8881 §18.36.3), or AUTH_NONE if
// Sys is false. A Linux client accepts only the credential that it offered.
type CallbackCred struct {
	Sys      bool
	UID, GID uint32
	Machine  string
}

// CreateSessionArgs holds the arguments of CREATE_SESSION.
type CreateSessionArgs struct {
	ClientID   uint64
	Sequence   uint32
	Flags      uint32
	Fore, Back ChannelAttrs
	CBProgram  uint32
	CBCred     CallbackCred
	Principal  Principal
}

// CreateSessionResult is the result of CREATE_SESSION. It is cached to answer a retry.
type CreateSessionResult struct {
	Status     proto.Status
	ID         SessionID
	Sequence   uint32
	Flags      uint32
	Fore, Back ChannelAttrs
}

// CreateSession creates a session and, if necessary, confirms its client (RFC 8881 §18.36.4).
// Even a failure is cached for a retry with the same sequence id, because SEQ_MISORDERED would
// make the client drop all its state.
func (m *Manager) CreateSession(now cluster.Time, a CreateSessionArgs) (CreateSessionResult, []Gone) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.clients[a.ClientID]
	if st := c.mayCreate(&a); st != proto.OK {
		return CreateSessionResult{Status: st}, nil
	}
	if c.repeats(&a) {
		return *c.cached, nil
	}
	r := CreateSessionResult{Sequence: a.Sequence}
	r.Status = m.negotiate(c, &a, &r)
	c.seq = a.Sequence
	c.cached = &r
	c.changes++
	c.Renew(now)
	if r.Status != proto.OK {
		return r, nil
	}
	gone := m.confirm(c)
	m.nextSession++
	binary.BigEndian.PutUint64(r.ID[:], c.ID)
	binary.BigEndian.PutUint32(r.ID[8:], m.cfg.Epoch)
	binary.BigEndian.PutUint32(r.ID[12:], m.nextSession)
	m.makeUnguessable(&r.ID)
	m.addSession(c, &Session{
		ID: r.ID, Fore: r.Fore, Back: r.Back, CBProgram: a.CBProgram, CBCred: a.CBCred,
		BackAsked: r.Flags&proto.CreateSessionFlagConnBackChan != 0,
	})
	return r, gone
}

// confirm confirms a client if necessary. It drops any older incarnation, whose record is
// deleted when c's is first written. m.mu is held.
func (m *Manager) confirm(c *Client) (gone []Gone) {
	if c.confirmedRec {
		return nil
	}
	if old := m.confirmed[c.name()]; old != nil {
		c.replaces = old.ID
		c.reclaims = old.obsolete && old.Verifier == c.Verifier && !old.missedGrace(m.cfg.Ended)
		g := m.remove(old)
		g.Record = 0
		gone = append(gone, g)
	}
	delete(m.unconfirmed, c.name())
	m.confirmed[c.name()] = c
	c.confirmedRec = true
	c.changes++
	return gone
}

func (m *Manager) addSession(c *Client, s *Session) {
	s.Client = c
	s.slots = make([]slot, s.Fore.MaxRequests)
	s.Places = places.OfCalls(len(s.slots))
	s.Attached = m.cfg.Attach(s)
	c.sessions[s.ID] = s
	m.sessions.put(s)
}

// mayCreate checks that a is the next CREATE_SESSION of c, or a retry of the last one (phases 1
// to 3 of RFC 8881 §18.36.4). c may be nil. Only the principal that created a client can confirm
// it, but others may add sessions afterwards.
func (c *Client) mayCreate(a *CreateSessionArgs) proto.Status {
	switch {
	case c == nil || c.obsolete:
		return proto.ErrStaleClientid
	case c.repeats(a):
		return proto.OK
	case a.Sequence != c.seq+1 && (a.Sequence != c.seq || c.cached == nil):
		return proto.ErrSeqMisordered
	case c.Principal != a.Principal && !c.confirmedRec:
		return proto.ErrClidInuse // the sequence id stays available to the record's creator
	}
	return proto.OK
}

// repeats reports whether a gets the cached result of the last CREATE_SESSION. A request that
// failed with TOOSMALL is evaluated again: a true retry fails again, and a client that reuses
// the sequence id with larger limits succeeds.
func (c *Client) repeats(a *CreateSessionArgs) bool {
	return c.cached != nil && a.Sequence == c.seq && c.cached.Status != proto.ErrToosmall
}

// Superseded returns the id of the older incarnation that a successful CREATE_SESSION with these
// arguments would drop, or 0. The caller must first release that client's state in the file
// system.
func (m *Manager) Superseded(a CreateSessionArgs) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.clients[a.ClientID]
	if c.mayCreate(&a) != proto.OK || c.confirmedRec || c.repeats(&a) {
		return 0
	}
	var r CreateSessionResult
	old := m.confirmed[c.name()]
	if old == nil || m.negotiate(c, &a, &r) != proto.OK {
		return 0
	}
	return old.ID
}

// knownFlags are the valid flags of CREATE_SESSION.
const knownFlags = proto.CreateSessionFlagPersist | proto.CreateSessionFlagConnBackChan | proto.CreateSessionFlagConnRDMA

// negotiate sets the session's flags and limits in r, which never exceed those requested.
func (m *Manager) negotiate(c *Client, a *CreateSessionArgs, r *CreateSessionResult) proto.Status {
	f := a.Fore
	if a.Flags&^uint32(knownFlags) != 0 {
		return proto.ErrInval
	}
	if f.MaxRequest < minChannelSize || f.MaxResponse < minChannelSize {
		return proto.ErrToosmall
	}
	if f.MaxOps == 0 || f.MaxRequests == 0 {
		return proto.ErrInval
	}
	if b := &a.Back; (*b != ChannelAttrs{} || a.Flags&proto.CreateSessionFlagConnBackChan != 0) &&
		(b.MaxRequest < minChannelSize || b.MaxResponse < minChannelSize || b.MaxOps < minCallbackOps) {
		return proto.ErrToosmall // no callback could be sent (RFC 8881 §18.36.3)
	}
	if len(c.sessions) >= m.cfg.MaxSessions {
		return proto.ErrNospc
	}
	most := &m.cfg.Fore
	r.Fore = ChannelAttrs{
		MaxRequest:  min(f.MaxRequest, most.MaxRequest),
		MaxResponse: min(f.MaxResponse, most.MaxResponse),
		MaxCached:   min(f.MaxCached, most.MaxCached),
		MaxOps:      min(f.MaxOps, most.MaxOps),
		MaxRequests: min(f.MaxRequests, most.MaxRequests),
	}
	if a.Flags&proto.CreateSessionFlagConnBackChan != 0 {
		r.Flags |= proto.CreateSessionFlagConnBackChan
	}
	// The back channel's operations and slots must not be changed (RFC 8881 §18.36.3).
	r.Back = a.Back
	r.Back.MaxCached = 0
	return proto.OK
}

// Session returns a session, or nil if it is unknown or its client is obsolete.
func (m *Manager) Session(id *SessionID) *Session {
	if s := m.sessions.get(id); s != nil && !s.Client.obsolete {
		return s
	}
	return nil
}

// SetCallback sets the program and credential for callbacks (BACKCHANNEL_CTL, RFC 8881 §18.33).
func (m *Manager) SetCallback(s *Session, program uint32, cred CallbackCred) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.CBProgram, s.CBCred = program, cred
	s.Client.changes++
}

// Callback returns the program and credential for callbacks.
func (m *Manager) Callback(s *Session) (program uint32, cred CallbackCred) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return s.CBProgram, s.CBCred
}

// Sessions returns a client's sessions, in no particular order.
func (m *Manager) Sessions(c *Client) []*Session {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(c.sessions))
}

// EachSession calls fn for every session. fn must not call m.
func (m *Manager) EachSession(fn func(*Session)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		for _, s := range c.sessions {
			fn(s)
		}
	}
}

// DestroySession ends a session (RFC 8881 §18.37). The caller must have stored the result of
// RecordWithout. Requests in flight still complete, and the client's other state remains.
func (m *Manager) DestroySession(id *SessionID) proto.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions.get(id)
	if s == nil {
		return proto.ErrBadsession
	}
	m.sessions.drop(s.ID)
	delete(s.Client.sessions, s.ID)
	return proto.OK
}

// ReclaimComplete executes RECLAIM_COMPLETE for all file systems (RFC 8881 §18.51). again says
// that the request may be a retry of one that was executed but not answered.
func (m *Manager) ReclaimComplete(c *Client, again bool) proto.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.complete && !again && c.recorded == c.changes {
		return proto.ErrCompleteAlready
	}
	if !c.complete {
		c.complete = true
		c.changes++
	}
	return proto.OK
}

const sessionShards = 16

// sessionTable finds sessions by id.
type sessionTable struct {
	shards [sessionShards]struct {
		mu sync.RWMutex
		m  map[SessionID]*Session
		_  [24]byte
	}
}

func (t *sessionTable) get(id *SessionID) *Session {
	s := &t.shards[id[15]%sessionShards]
	s.mu.RLock()
	x := s.m[*id]
	s.mu.RUnlock()
	return x
}

func (t *sessionTable) put(x *Session) {
	s := &t.shards[x.ID[15]%sessionShards]
	s.mu.Lock()
	if s.m == nil {
		s.m = make(map[SessionID]*Session)
	}
	s.m[x.ID] = x
	s.mu.Unlock()
}

func (t *sessionTable) drop(id SessionID) {
	s := &t.shards[id[15]%sessionShards]
	s.mu.Lock()
	delete(s.m, id)
	s.mu.Unlock()
}
