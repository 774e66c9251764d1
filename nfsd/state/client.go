package state

import (
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A Principal identifies the creator of a client record by the flavor and user of its RPC
// credential.
type Principal struct {
	Flavor, UID uint32
}

// A Client is a client record (RFC 8881 §2.4).
type Client struct {
	ID        uint64
	Slot      uint16 // unique among the identity's current clients; part of each stateid
	Minor     uint32 // 0 for NFSv4.0; otherwise that of the EXCHANGE_ID
	Owner     string // co_ownerid
	Verifier  uint64 // co_verifier; differs between incarnations of the client
	Principal Principal
	Peer      string // the client's address, for the log

	machine MachineCred // set at creation; zero without SP4_MACH_CRED

	recovery uint64 // Config.Recovery at its creation
	obsolete bool   // set when it is loaded; see grace.go
	reclaims bool   // it has replaced an obsolete client without a reboot; under Manager.mu

	predecessor uint64 // only for PredecessorOf

	stays bool // it cannot follow a volume; never changes

	// Under Manager.mu.
	confirmedRec bool
	seq          uint32 // the last csa_sequence
	cached       *CreateSessionResult
	sessions     map[SessionID]*Session
	complete     bool // has sent RECLAIM_COMPLETE
	ext          Extension
	delegating   uint32 // the record version, which says what delegations the client may have
	changes      uint64 // counts changes to the record
	recorded     uint64 // the value of changes that was last stored
	replaces     uint64 // the client whose record the next write deletes

	// lost is set while the client has not learned that the read delegations of a previous
	// front-end have ended. They cannot continue, because nobody could recall them during the
	// failover.
	lost               atomic.Bool
	hidden             atomic.Int64  // cluster.Time until which it may be testing those delegations, or 0
	revoked            atomic.Int32  // revoked delegations that the client has not freed
	delegatingRecorded atomic.Uint32 // the stored value of delegating
	unadopted          atomic.Bool   // taken over, and its write delegations are not yet restored
	lossNotices        lossNotices   // replies that reported the loss; under mu

	loaded   bool         // taken over, so it may hold state that is not yet restored
	loadedAt cluster.Time // valid if loaded
	renewed  atomic.Int64 // cluster.Time of the last lease renewal

	excused atomic.Int64 // cluster.Time until which the lease cannot lapse; written under mu

	mu    sync.Mutex
	dead  bool
	opens map[openKey]*Open
	// opened is set once it has opened a file. The records of closed files are deleted in
	// batches, which a crash can lose, so the client's own record must outlast them. The same holds
	// for the records in a deleted volume, which may be restored. A client with a lock has opened a file.
	opened       bool
	locks        map[lockKey]*Lock
	locksByOwner map[string]lockSet
	// reopens is set once it has tested an open's stateid that a failover may have replaced. See
	// reopenTime.
	reopens bool

	unrestorable map[vfs.StateID]bool // see NoteUnrestorable

	delegations map[vfs.StateID]*Delegation
	sealed      map[vfs.File]*Delegation // the sealed delegations

	dirs dirVersions

	layouts atomic.Uint32 // the share access of all layouts ever granted here
}

// A clientName is a client's owner string. NFSv4.0 has a name space of its own, although RFC
// 8881 §2.4.1 allows a shared one. Otherwise, a machine that mounts both 4.0 and 4.1 under one
// name would end its other client with each mount, or be given a client id that it cannot use.
type clientName struct {
	v40   bool
	owner string
}

func (c *Client) name() clientName { return clientName{c.v40() != nil, c.Owner} }

// PeerOf returns the address of the confirmed client with a name, or "". NFSv4.0 has its own names.
func (m *Manager) PeerOf(owner string, v40 bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.confirmed[clientName{v40, owner}]; c != nil {
		return c.Peer
	}
	return ""
}

// LockName returns a string that distinguishes c's lock-owners from those of other clients. It
// is stable across failovers and restarts of the client.
func (c *Client) LockName() string {
	if c.v40() != nil {
		return "NFSv4.0\x00" + c.Owner
	}
	return c.Owner
}

// Excuse keeps the lease of a client that cannot renew it from lapsing until a time.
// It has no effect if an earlier call had a later time.
func (c *Client) Excuse(until cluster.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.excused.Store(max(c.excused.Load(), int64(until)))
}

func (c *Client) isExcused(now cluster.Time) bool { return now < cluster.Time(c.excused.Load()) }

// Renew renews the client's lease.
func (c *Client) Renew(now cluster.Time) { c.renewed.Store(int64(now)) }

// Delegating reports whether c's stored record says that it may have delegations, or write
// delegations if write is set. See SetDelegating.
func (c *Client) Delegating(write bool) bool {
	return c.delegatingRecorded.Load() >= delegatingVersion(write)
}

// DelegatingRecorded notes that the change made by SetDelegating has been stored.
func (c *Client) DelegatingRecorded(write bool) {
	if write {
		c.delegatingRecorded.Store(recordVersion)
	} else {
		c.delegatingRecorded.CompareAndSwap(0, recordReads) // the value only grows
	}
}

// Revoked reports whether Manager.Revoked may return a flag for c.
func (c *Client) Revoked() bool { return c.revoked.Load() > 0 || c.lost.Load() }

// Loaded reports whether the client was taken over from another front-end, and so may hold state
// that Learn has not restored yet.
func (c *Client) Loaded() bool { return c.loaded }

// lapsed reports whether the client's lease has ended.
func (m *Manager) lapsed(c *Client, now cluster.Time) bool {
	return m.silence(c, now) > m.cfg.Lease && !c.isExcused(now) && !m.mayBeReconnecting(c, now)
}

// mayBeReconnecting reports whether the client may still be waiting on a connection from before a takeover or an outage.
func (m *Manager) mayBeReconnecting(c *Client, now cluster.Time) bool {
	restarted := cluster.Time(m.restarted.Load())
	afterOutage := restarted != 0 && now < restarted+m.cfg.Reconnect
	afterTakeover := c.loaded && now < c.loadedAt+m.cfg.Reconnect
	return afterOutage || afterTakeover
}

// silence returns for how long the client has failed to renew its lease.
func (m *Manager) silence(c *Client, now cluster.Time) cluster.Time {
	return now - cluster.Time(max(c.renewed.Load(), m.restarted.Load()))
}

// RestartLeases gives all clients a new lease, because they could not renew theirs until now.
func (m *Manager) RestartLeases(now cluster.Time) { m.restarted.Store(int64(now)) }

// busy reports whether c holds sessions or state. m.mu is held.
//
// State that c has not used since it was taken over does not count. The record of an open is
// deleted some time after the reply to CLOSE, so the client may have closed it just before the
// failover.
func (c *Client) busy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.opens {
		if !o.idle {
			return true
		}
	}
	for _, l := range c.locks {
		if !l.idle {
			return true
		}
	}
	for _, d := range c.delegations {
		if !d.idle && d.phase != revoked {
			return true
		}
	}
	return len(c.sessions) > 0
}

// newClient creates an unconfirmed client with an id and a slot. m.mu is held, and there are
// fewer than MaxClients.
func (m *Manager) newClient(owner string, verifier uint64, p Principal, peer string, ext Extension, tests bool) *Client {
	m.nextClient++
	c := &Client{
		ID:    cluster.MakeClientID(m.cfg.Identity, m.cfg.Epoch, m.nextClient),
		Owner: owner, Verifier: verifier, Principal: p, Peer: peer, ext: ext, recovery: m.cfg.Recovery,
	}
	if tests {
		c.ID |= testsDelegations
	}
	// Slots are assigned in rotation, so that a former client's stateids do not soon match a new
	// client.
	for m.nextSlot++; m.nextSlot == 0 || m.slots[m.nextSlot] != nil; m.nextSlot++ {
	}
	c.Slot = m.nextSlot
	m.insert(c)
	return c
}

// insert puts a client into the tables. m.mu is held.
func (m *Manager) insert(c *Client) {
	c.sessions = make(map[SessionID]*Session)
	c.opens = make(map[openKey]*Open)
	c.locks = make(map[lockKey]*Lock)
	c.locksByOwner = make(map[string]lockSet)
	c.delegations = make(map[vfs.StateID]*Delegation)
	c.sealed = make(map[vfs.File]*Delegation)
	m.clients[c.ID] = c
	m.slots[c.Slot] = c
	if c.confirmedRec {
		m.confirmed[c.name()] = c
	} else {
		m.unconfirmed[c.name()] = c
	}
}

// Client returns a client by its id, or nil.
func (m *Manager) Client(id uint64) *Client {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.clients[id]
}

// Gone describes a client whose state has been dropped. The caller must close its files, release
// its locks and states in the file system, forget the results of its sessions, and delete its
// record.
type Gone struct {
	Client   uint64 // the client whose locks and states to release, or 0
	Record   uint64 // the record to delete after the release, or 0
	Owner    string
	Peer     string      // the client's address
	Verifier uint64      // the client's co_verifier
	Files    []vfs.File  // close once for each occurrence
	Sessions []SessionID // the client's sessions
}

// remove drops c with all its state. m.mu is held.
func (m *Manager) remove(c *Client) Gone {
	delete(m.clients, c.ID)
	delete(m.slots, c.Slot)
	name := c.name()
	if m.confirmed[name] == c {
		delete(m.confirmed, name)
	}
	if m.unconfirmed[name] == c {
		delete(m.unconfirmed, name)
	}
	g := Gone{Owner: c.Owner, Peer: c.Peer, Verifier: c.Verifier}
	for _, s := range c.sessions {
		m.sessions.drop(s.ID)
		g.Sessions = append(g.Sessions, s.ID)
	}
	c.sessions = nil
	if c.confirmedRec {
		g.Record = c.ID
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loaded || c.opened || len(c.delegations) > 0 {
		g.Client = c.ID
	}
	c.dead = true
	for _, l := range c.locks {
		m.forgetLock(l)
	}
	for _, o := range c.opens {
		m.forget(o)
		g.Files = append(g.Files, o.file)
	}
	for _, d := range c.delegations {
		if d.phase != revoked && !d.Sealed() {
			g.Files = append(g.Files, d.file)
		}
		m.forgetDelegation(d)
	}
	c.opens, c.locks, c.locksByOwner = nil, nil, nil
	return g
}

// DestroyClientid drops a client that holds no state (RFC 8881 §18.50). State that a client has
// not used since it was taken over is dropped with it: the client does not know of that state,
// and would never close it.
func (m *Manager) DestroyClientid(id uint64) ([]Gone, proto.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.clients[id]
	if c == nil {
		return nil, proto.ErrStaleClientid
	}
	if c.busy() {
		return nil, proto.ErrClientidBusy
	}
	return []Gone{m.remove(c)}, proto.OK
}

// Expire drops the clients that have not renewed for Lease plus Courtesy, and the unconfirmed
// records that are older than Lease.
func (m *Manager) Expire(now cluster.Time) []Gone {
	m.mu.Lock()
	defer m.mu.Unlock()
	var gone []Gone
	for _, c := range m.clients {
		if c.isExcused(now) {
			continue
		}
		silent := m.silence(c, now)
		if silent > m.cfg.Lease+m.cfg.Courtesy || !c.confirmedRec && silent > m.cfg.Lease {
			gone = append(gone, m.remove(c))
		}
	}
	return gone
}

// ExpireClient drops a client whose lease has ended, because its state conflicts with a request.
// It returns nil if the lease is still valid or the client is unknown.
func (m *Manager) ExpireClient(id uint64, now cluster.Time) []Gone {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.clients[id]; c != nil && m.lapsed(c, now) {
		return []Gone{m.remove(c)}
	}
	return nil
}

// ExpireHolders drops the clients that have f open and whose lease has ended.
func (m *Manager) ExpireHolders(f vfs.File, now cluster.Time) []Gone {
	var ids []uint64
	m.shares.each(f, func(o *Open) { ids = append(ids, o.client.ID) })
	var gone []Gone
	for _, id := range ids {
		gone = append(gone, m.ExpireClient(id, now)...)
	}
	return gone
}

// expireLapsed drops all clients whose lease has ended. m.mu is held.
func (m *Manager) expireLapsed(now cluster.Time) []Gone {
	var gone []Gone
	for _, c := range m.clients {
		if m.lapsed(c, now) {
			gone = append(gone, m.remove(c))
		}
	}
	return gone
}
