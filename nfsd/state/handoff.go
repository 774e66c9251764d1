package state

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// openFormat is the version of the encoding that Opens produces.
const openFormat = 1

// maxOpenSize bounds one encoded open, in bytes.
const maxOpenSize = 64 + maxRecordText

// Opens encodes the read-only opens that are not recorded with their files, for the next
// front-end to Inherit. It returns at least one part, each of at most size bytes. No file may be
// opened or closed meanwhile.
func (m *Manager) Opens(size int) (parts [][]byte) {
	m.mu.Lock()
	all := make([]*Client, 0, len(m.clients))
	for _, c := range m.clients {
		if c.confirmedRec {
			all = append(all, c)
		}
	}
	m.mu.Unlock()
	e := newPart()
	for _, c := range all {
		c.mu.Lock()
		recorded := c.lockedThrough()
		for _, o := range c.opens {
			if mustRecord(o.access, o.deny) || len(o.records()) > 0 || recorded[o] || o.unconfirmed {
				continue
			}
			if !o.file.Live() {
				continue // it keeps no file alive, and its stateid restores it
			}
			if e.Len()+maxOpenSize > size {
				parts = append(parts, e.Bytes())
				e = newPart()
			}
			e.Uint64(c.ID)
			e.Uint32(uint32(o.file.Volume))
			e.Uint64(uint64(o.file.Ino))
			e.Uint32(o.file.Gen)
			e.FixedOpaque(o.other[:])
			e.String(o.owner)
		}
		c.mu.Unlock()
	}
	return append(parts, e.Bytes())
}

func newPart() *xdr.Encoder {
	e := xdr.NewEncoder(nil)
	e.Uint32(openFormat)
	return e
}

// lockedThrough returns the opens that have a recorded lock state, which is enough for Learn to
// restore them. c.mu is held.
func (c *Client) lockedThrough() map[*Open]bool {
	has := map[*Open]bool{}
	for _, l := range c.locks {
		if l.recorded || len(l.before) > 0 {
			has[l.open] = true
		}
	}
	return has
}

// Inherit restores one part that Opens returned on the previous front-end. It must be called
// after Load and before any request. The caller must hold each returned file open once for each
// occurrence.
//
// Like other restored opens, these count as idle until the client uses them. Opens of clients
// that no longer exist are skipped.
func (m *Manager) Inherit(part []byte) (files []vfs.File, err error) {
	type open struct {
		client uint64
		file   vfs.File
		other  vfs.StateID
		owner  []byte
	}
	d := xdr.NewDecoder(part)
	if v := d.Uint32(); d.Err() == nil && v != openFormat {
		return nil, fmt.Errorf("state: open-state handoff has format %d: %w", v, cluster.EVERSION)
	}
	var opens []open
	for d.Err() == nil && d.Remaining() > 0 {
		o := open{client: d.Uint64()}
		o.file = vfs.File{Volume: vfs.VolumeID(d.Uint32()), Ino: vfs.Ino(d.Uint64()), Gen: d.Uint32()}
		copy(o.other[:], d.FixedOpaque(len(o.other)))
		o.owner = d.Opaque(maxRecordText)
		opens = append(opens, o)
	}
	if d.Err() != nil {
		return nil, errOpens
	}
	for i := range opens {
		o := &opens[i]
		if c := m.Client(o.client); c != nil && m.inherit(c, o.file, o.other, o.owner) {
			files = append(files, o.file)
		}
	}
	return files, nil
}

var errOpens = errors.New("state: corrupt open-state handoff")

// inherit restores one open. It reports whether the open is new, rather than another stateid of
// an existing one.
func (m *Manager) inherit(c *Client, f vfs.File, other vfs.StateID, owner []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || !c.loaded || m.table.get(other) != nil {
		return false
	}
	o := c.openOf(other, f)
	if len(owner) > 0 {
		o, _ = m.opener(c, owner, f)
	}
	return m.restoreOpen(c, o, f, other, proto.ShareAccessRead, 0, owner, false)
}

// Has reports whether a client has f open.
func (m *Manager) Has(f vfs.File) (has bool) {
	m.shares.each(f, func(*Open) { has = true })
	return has
}

// Clear drops all clients after another front-end has taken them over. It returns their open and
// delegated files, which the caller must close once for each occurrence.
func (m *Manager) Clear() (files []vfs.File) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		files = append(files, m.remove(c).Files...)
	}
	return files
}
