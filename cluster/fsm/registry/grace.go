package registry

import (
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A Grace is the time after a recovery in which the clients of a pool reclaim their opens and locks.
// The recovered volume may have missed both grants and releases, so only the clients know what they hold.
// It covers the whole pool, because no protocol can make a client reclaim the state of one volume.
type Grace struct {
	// Index is that of the command that began it, or 0 if the pool has never had one.
	Index uint64
	// Ended is the Index of the latest one that has ended. Others may since have taken the locks of a
	// client that has missed it.
	Ended uint64
}

// Open reports whether the grace period has yet to end.
func (g Grace) Open() bool { return g.Ended != g.Index }

func graceKey(pool string) []byte { return append([]byte{'L', 'G'}, pool...) }

// Grace returns the latest grace period of a pool.
func (v View) Grace(pool string) Grace {
	g, _ := load(v.Reader, graceKey(pool), decodeGrace)
	return g
}

// ExpectsReclaims reports whether a pool's grace period is open, and it has clients that could use it.
func (v View) ExpectsReclaims(pool string) bool {
	if !v.Grace(pool).Open() {
		return false
	}
	hasClients := func(i Identity) bool { return v.IdentityPool(i) == pool && v.HasClients(i.ID) }
	told, untold, _ := v.LockHosts(pool)
	return len(told)+len(untold) > 0 || slices.ContainsFunc(v.Identities(), hasClients)
}

func decodeGrace(value []byte) (Grace, bool) {
	d := codec.NewDec(value)
	format := d.Uint8()
	g := Grace{Index: d.Uvarint(), Ended: d.Uvarint()}
	return g, format == recordFormat && d.Done() == nil
}

func putGrace(tx *fsm.Tx, pool string, g Grace) {
	tx.Set(graceKey(pool), codec.AppendUvarint(codec.AppendUvarint([]byte{recordFormat}, g.Index), g.Ended))
}

// beginGrace begins a grace period in the pool of a volume, unless the volume has no clients because it is deleted.
func beginGrace(tx *fsm.Tx, v *Volume) {
	if v.State == VolumeLive {
		putGrace(tx, v.Pool, Grace{Index: tx.Index(), Ended: View{tx}.Grace(v.Pool).Ended})
	}
}

// A LockHost is an NFSv3 client that has asked for a lock. It must be told when a grace period begins.
//
// Its record has the Index of the latest grace period of which it was told, or which preceded its listing.
// If a later one has ended, the host has missed that: it may still rely on locks that others have had since,
// and must not reclaim them (RFC 8881 §8.4.3 describes the same condition for NFSv4).
type LockHost struct {
	Identity       cluster.IdentityID
	Server, Client netip.Addr // Server is the address that it has mounted
}

// The hosts are kept in a ring of 65,536 slots, so a new one displaces the oldest.
var (
	keyNextHostSlot = []byte{'L', 'N'}
	hostSlotPrefix  = []byte{'L', 'S'} // a slot has the key of its host
	hostPrefix      = []byte{'L', 'H'}
)

func (h LockHost) appendTo(dst []byte) []byte {
	dst = codec.AppendUint16(dst, uint16(h.Identity))
	return codec.AppendBytes(codec.AppendBytes(dst, h.Server.AsSlice()), h.Client.AsSlice())
}

func readLockHost(d *codec.Dec) LockHost {
	const maxAddr = 16
	h := LockHost{Identity: cluster.IdentityID(d.Uint16())}
	h.Server, _ = netip.AddrFromSlice(d.Bytes(maxAddr))
	h.Client, _ = netip.AddrFromSlice(d.Bytes(maxAddr))
	return h
}

func (h LockHost) key() []byte { return h.appendTo(slices.Clone(hostPrefix)) }

// LockHost returns the latest grace period of which a host knows, if it is listed.
func (v View) LockHost(h LockHost) (knows uint64, listed bool) {
	return load(v.Reader, h.key(), decodeKnownGrace)
}

func decodeKnownGrace(value []byte) (uint64, bool) {
	d := codec.NewDec(value)
	format := d.Uint8()
	index := d.Uvarint()
	return index, format == recordFormat && d.Done() == nil
}

// LockHosts returns the hosts of a pool that know of its latest grace period, those that have yet
// to be told, and those that have missed one.
func (v View) LockHosts(pool string) (told, untold, missed []LockHost) {
	g := v.Grace(pool)
	for _, i := range v.Identities() {
		if v.IdentityPool(i) != pool {
			continue
		}
		prefix := codec.AppendUint16(slices.Clone(hostPrefix), uint16(i.ID))
		v.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, value []byte) bool {
			d := codec.NewDec(key[len(hostPrefix):])
			switch knows, _ := decodeKnownGrace(value); {
			case knows >= g.Index:
				told = append(told, readLockHost(&d))
			case knows >= g.Ended:
				untold = append(untold, readLockHost(&d))
			default:
				missed = append(missed, readLockHost(&d))
			}
			return true
		})
	}
	return told, untold, missed
}

func putLockHost(tx *fsm.Tx, h LockHost, knows uint64) {
	knew, listed := View{tx}.LockHost(h)
	if !listed {
		takeHostSlot(tx, h)
	}
	tx.Set(h.key(), codec.AppendUvarint([]byte{recordFormat}, max(knew, knows)))
}

func takeHostSlot(tx *fsm.Tx, h LockHost) {
	var slot uint16
	if value, ok := tx.Get(nil, keyNextHostSlot); ok {
		d := codec.NewDec(value)
		slot = d.Uint16()
	}
	slotKey := codec.AppendUint16(slices.Clone(hostSlotPrefix), slot)
	if oldest, ok := tx.Get(nil, slotKey); ok {
		tx.Delete(oldest)
	}
	tx.Set(slotKey, h.key())
	tx.Set(keyNextHostSlot, codec.AppendUint16(nil, slot+1))
}

// UpdateGrace lists Host, unless that is zero, and records that it knows of the grace period with the
// Index Knows. It also ends the grace period of Pool if that has the Index End.
type UpdateGrace struct {
	Host  LockHost
	Knows uint64
	Pool  string
	End   uint64
}

// Kind implements fsm.Body.
func (*UpdateGrace) Kind() fsm.Kind { return KindUpdateGrace }

// AppendTo implements fsm.Body.
func (c *UpdateGrace) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(c.Host.appendTo(dst), c.Knows)
	return codec.AppendUvarint(codec.AppendString(dst, c.Pool), c.End)
}

func (c *UpdateGrace) decode(d *codec.Dec) {
	c.Host = readLockHost(d)
	c.Knows = d.Uvarint()
	c.Pool = d.String(MaxPoolName)
	c.End = d.Uvarint()
}

func (c *UpdateGrace) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if c.Host != (LockHost{}) {
		putLockHost(tx, c.Host, c.Knows)
	}
	if g := (View{tx}).Grace(c.Pool); g.Open() && g.Index == c.End {
		putGrace(tx, c.Pool, Grace{Index: g.Index, Ended: g.Index})
	}
	return cluster.OK, nil
}
