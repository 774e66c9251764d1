package state

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// openFormat is the version of what Opens makes.
const openFormat = 1

// maxOpenSize is the most bytes of one open in it.
const maxOpenSize = 64 + maxRecordText

// Opens returns the opens that are known here only, for Inherit of whoever serves the
// clients next: those for reading of which nothing is recorded with their files. They
// are in parts of at most size bytes, of which there is at least one. Nothing is opened or closed meanwhile.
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

// lockedThrough returns the opens through which something is locked, as is recorded: they
// are learned with that. c.mu is held.
func (c *Client) lockedThrough() map[*Open]bool {
	has := map[*Open]bool{}
	for _, l := range c.locks {
		if l.recorded || len(l.before) > 0 {
			has[l.open] = true
		}
	}
	return has
}

// Inherit brings in a part of what Opens has returned at the front-end that served the
// clients before, after Load and before anything else. It returns the files that are
// open: the caller has to hold each once for each time that it is listed. The opens count
// as others that were taken over: the client may have no use for them any more. Those of
// clients that are gone are left out.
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

// inherit reports whether it has made an open, and not given a name to one that is there.
func (m *Manager) inherit(c *Client, f vfs.File, other vfs.StateID, owner []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || !c.loaded || m.table.get(other) != nil {
		return false
	}
	o := c.opens[openKey{[3]byte(other[ownerAt:macAt]), f}]
	if len(owner) > 0 {
		o, _ = m.opener(c, owner, f)
	}
	return m.learnOpen(c, o, f, other, proto.ShareAccessRead, 0, owner, false)
}

// Has reports whether a client has f open.
func (m *Manager) Has(f vfs.File) (has bool) {
	m.shares.each(f, func(*Open) { has = true })
	return has
}

// Clear drops all clients, whom somebody else serves. It returns the files that they
// had open or delegated: each was held once for each time that it is listed.
func (m *Manager) Clear() (files []vfs.File) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		files = append(files, m.remove(c).Files...)
	}
	return files
}
