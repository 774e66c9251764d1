package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// The versions of a client record. A front-end reads all that it knows. Version 2 says that the
// client may have delegations, and version 3 that it may have write delegations.
const (
	recordPlain   = 1
	recordReads   = 2
	recordVersion = 3
)

// recordProtected is a flag in the version: a MachineCred follows.
const recordProtected = 1 << 8

// These flags in the version are only read, and what they say is ignored. With recordSources, each session ends with
// a flag and the address that created it. The two bits of recordTransport say whether the client uses TLS.
const (
	recordSources   = 1 << 9
	recordTransport = 3 << 10
)

// recordStays is a flag in the version: the client stays unless it is Linux, and a list of volumes follows the
// Extension. Only releases up to 0.7 fill that list.
const (
	recordStays      = 1 << 12
	maxRecordVolumes = 64
)

// recordRecovery is a flag in the version: Client.recovery and Client.reclaims end the record.
const recordRecovery = 1 << 13

// These flags in the version belong to the roll calls of release 0.4. They are only read.
// With the last, the id that PredecessorOf returns ends the record.
const (
	recordClosesLate  = 1 << 14
	recordSummoned    = 1 << 15
	recordPredecessor = 1 << 16
)

// delegatingVersion is the version of the record of a client that may have delegations.
func delegatingVersion(write bool) uint32 {
	if write {
		return recordVersion
	}
	return recordReads
}

// Limits on the contents of a record.
const (
	maxRecordSessions = 1024
	maxRecordSlots    = 1 << 16
	maxRecordText     = 1024 // bytes
	maxRecordExt      = 16 << 10
)

// A Record is an encoded client record, ready to be stored.
type Record struct {
	ID       uint64
	Bytes    []byte
	Replaces uint64 // the client whose record is deleted atomically with this write, or 0
	change   uint64
}

// Record returns a client's record if it has changed since the last call to Recorded.
// Unconfirmed clients have no record.
func (m *Manager) Record(id uint64) (r Record, changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.clients[id]
	if c == nil || !c.confirmedRec || c.recorded == c.changes {
		return r, false
	}
	return c.recordWithout(nil), true
}

// recordWithout returns c's record, omitting the session s. Manager.mu is held.
func (c *Client) recordWithout(s *Session) Record {
	return Record{ID: c.ID, Bytes: c.encode(s), Replaces: c.replaces, change: c.changes}
}

// RecordWithout returns the record of s's client, with s omitted.
func (m *Manager) RecordWithout(s *Session) Record {
	m.mu.Lock()
	defer m.mu.Unlock()
	return s.Client.recordWithout(s)
}

// Recorded notes that r has been stored.
func (m *Manager) Recorded(r Record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.clients[r.ID]; c != nil {
		c.recorded = max(c.recorded, r.change)
		c.replaces = 0
	}
}

// encode returns c's record, omitting the session without. Manager.mu is held.
func (c *Client) encode(without *Session) []byte {
	e := xdr.NewEncoder(make([]byte, 0, 512))
	v := max(c.delegating, recordPlain)
	if c.stays {
		v |= recordStays
	}
	if c.recovery != 0 {
		v |= recordRecovery
	}
	if c.protected() {
		e.Uint32(v | recordProtected)
		e.FixedOpaque(c.machine[:])
	} else {
		e.Uint32(v)
	}
	e.Uint32(uint32(c.Slot))
	e.Uint32(c.Minor)
	e.String(c.Owner)
	e.Uint64(c.Verifier)
	e.Uint32(c.Principal.Flavor)
	e.Uint32(c.Principal.UID)
	e.String(c.Peer)
	e.Bool(c.complete)
	e.Uint32(c.seq)
	e.Bool(c.cached != nil)
	if r := c.cached; r != nil {
		e.Uint32(uint32(r.Status))
		e.FixedOpaque(r.ID[:])
		e.Uint32(r.Flags)
		encodeChannel(e, &r.Fore)
		encodeChannel(e, &r.Back)
	}
	all := make([]*Session, 0, len(c.sessions))
	for _, s := range c.sessions {
		if s != without {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b *Session) int { return cmp.Compare(string(a.ID[:]), string(b.ID[:])) })
	e.Uint32(uint32(len(all)))
	for _, s := range all {
		e.FixedOpaque(s.ID[:])
		encodeChannel(e, &s.Fore)
		encodeChannel(e, &s.Back)
		e.Bool(s.BackAsked)
		e.Uint32(s.CBProgram)
		e.Bool(s.CBCred.Sys)
		e.Uint32(s.CBCred.UID)
		e.Uint32(s.CBCred.GID)
		e.String(s.CBCred.Machine)
	}
	var ext []byte
	if c.ext != nil {
		ext = c.ext.AppendRecord(nil)
	}
	e.Opaque(ext)
	if c.stays {
		e.Uint32(0)
	}
	if c.recovery != 0 {
		e.Uint64(c.recovery)
		e.Bool(c.reclaims)
	}
	return e.Bytes()
}

func encodeChannel(e *xdr.Encoder, a *ChannelAttrs) {
	e.Uint32(a.MaxRequest)
	e.Uint32(a.MaxResponse)
	e.Uint32(a.MaxCached)
	e.Uint32(a.MaxOps)
	e.Uint32(a.MaxRequests)
}

func decodeChannel(d *xdr.Decoder) ChannelAttrs {
	return ChannelAttrs{d.Uint32(), d.Uint32(), d.Uint32(), d.Uint32(), d.Uint32()}
}

var errRecord = errors.New("state: corrupt client record")

// decode parses a client record.
func decode(id uint64, record []byte) (c *Client, sessions []*Session, ext []byte, err error) {
	d := xdr.NewDecoder(record)
	v := d.Uint32()
	sources := v&recordSources != 0
	v &^= recordSources | recordTransport
	stays := v&recordStays != 0
	v &^= recordStays
	recovered := v&recordRecovery != 0
	v &^= recordRecovery
	succeeds := v&recordPredecessor != 0
	v &^= recordClosesLate | recordSummoned | recordPredecessor
	var machine MachineCred
	if v&recordProtected != 0 {
		v &^= recordProtected
		copy(machine[:], d.FixedOpaque(len(machine)))
	}
	if d.Err() == nil && (v < recordPlain || v > recordVersion) {
		return nil, nil, nil, fmt.Errorf("state: client record has version %d: %w", v, cluster.EVERSION)
	}
	c = &Client{ID: id, confirmedRec: true, loaded: true, machine: machine}
	if sources {
		// Release 0.8 trusts whoever knows the id of a session with a source. The next CREATE_SESSION may reveal that id,
		// so it must first store the record without sources.
		c.changes++
	}
	if v > recordPlain {
		c.delegating = v
		c.lost.Store(true)
		c.delegatingRecorded.Store(v)
		c.unadopted.Store(v == recordVersion)
	}
	slot := d.Uint32()
	c.Slot = uint16(slot)
	c.Minor = d.Uint32()
	c.Owner = string(d.Opaque(maxRecordText))
	c.Verifier = d.Uint64()
	c.Principal = Principal{d.Uint32(), d.Uint32()}
	c.Peer = string(d.Opaque(maxRecordText))
	c.complete = d.Bool()
	c.seq = d.Uint32()
	if d.Bool() {
		r := &CreateSessionResult{Status: proto.Status(d.Uint32()), Sequence: c.seq}
		copy(r.ID[:], d.FixedOpaque(len(r.ID)))
		r.Flags = d.Uint32()
		r.Fore, r.Back = decodeChannel(d), decodeChannel(d)
		c.cached = r
	}
	for range d.Count(maxRecordSessions, 80) {
		s := &Session{}
		copy(s.ID[:], d.FixedOpaque(len(s.ID)))
		s.Fore, s.Back = decodeChannel(d), decodeChannel(d)
		s.BackAsked = d.Bool()
		s.CBProgram = d.Uint32()
		s.CBCred = CallbackCred{d.Bool(), d.Uint32(), d.Uint32(), string(d.Opaque(maxRecordText))}
		if sources {
			d.Bool()
			d.Opaque(maxRecordText)
		}
		if n := s.Fore.MaxRequests; n == 0 || n > maxRecordSlots {
			return nil, nil, nil, errRecord
		}
		sessions = append(sessions, s)
	}
	ext = append([]byte(nil), d.Opaque(maxRecordExt)...)
	if stays {
		d.Skip(4 * d.Count(maxRecordVolumes, 4))
		c.stays = !c.isLinux()
	}
	if recovered {
		c.recovery, c.reclaims = d.Uint64(), d.Bool()
	}
	if succeeds {
		c.predecessor = d.Uint64()
	}
	if d.Err() != nil || d.Remaining() != 0 || slot == 0 || slot > 1<<16-1 || c.Minor > 2 {
		return nil, nil, nil, errRecord
	}
	return c, sessions, ext, nil
}

// PredecessorOf returns the former id of a client that release 0.4 has left in a roll call, in which the client reclaimed
// all its state under a new id. The caller must release the former id. The result is 0 for any other or unreadable record.
func PredecessorOf(r vfs.ClientRecord) uint64 {
	c, _, _, err := decode(r.ID, r.Record)
	if err != nil {
		return 0
	}
	return c.predecessor
}

// Load creates clients from the records that a previous front-end stored. It must be the first
// call on m. The clients' leases restart, each session slot accepts any first sequence id, and
// opens and locks are restored when they are used. Unusable records are skipped and reported in
// the error.
func (m *Manager) Load(now cluster.Time, records []vfs.ClientRecord) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var faults []error
	for _, r := range records {
		if err := m.load(now, r); err != nil {
			faults = append(faults, fmt.Errorf("client %#x: %w", r.ID, err))
		}
	}
	return errors.Join(faults...)
}

func (m *Manager) load(now cluster.Time, r vfs.ClientRecord) error {
	c, sessions, ext, err := decode(r.ID, r.Record)
	switch {
	case err != nil:
		return err
	case m.clients[c.ID] != nil, m.slots[c.Slot] != nil:
		return fmt.Errorf("state: duplicate client number %d", c.Slot)
	case len(ext) > 0, c.Minor == 0: // the NFSv4.0 code requires the Extension
		if c.ext, err = m.cfg.Extend(c, ext); err != nil {
			return err
		}
	}
	if m.confirmed[c.name()] != nil {
		return fmt.Errorf("state: duplicate client name %q", c.Owner)
	}
	c.loadedAt = now
	c.obsolete = c.recovery < m.cfg.Recovery
	c.Renew(now)
	m.insert(c)
	m.nextSlot = max(m.nextSlot, c.Slot)
	for _, s := range sessions {
		m.addSession(c, s)
		for i := range s.slots {
			s.slots[i].unknown = true
		}
	}
	return nil
}
