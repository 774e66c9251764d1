package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Up to release 0.8, a move between pools passed the opens and locks of a client to a migrant: an id that stood for
// that client at every server. The client then claimed them under its new id. TransferClients and ClaimStates remain
// for the replay of those logs. A volume's leader releases the migrants that it finds.

// firstMigrant begins the ids of migrants. They belong to no identity, and end before those of NLM.
const firstMigrant = cluster.FirstNLMClient / 2

// MigrantID returns the migrant of the incarnation with the given hash.
func MigrantID(hash uint64) uint64 { return firstMigrant + hash%firstMigrant }

// IsMigrant reports whether a client id is that of a migrant.
func IsMigrant(client uint64) bool { return firstMigrant <= client && client < cluster.FirstNLMClient }

// MaxMigrants is how many entries a list in a command of this file can have.
const MaxMigrants = 1024

// A Migrant names one of the ids that a client had in the volume's earlier pools.
type Migrant struct{ ID, Former uint64 }

// ListMigrants changes the volume's list of migrants. It releases no state.
type ListMigrants struct{ Add, Remove []Migrant }

// A Transfer passes opens and locks from one client id to another.
type Transfer struct{ From, To uint64 }

// TransferClients executes transfers, but only on a bounded number of records: repeat it while a
// From has some left. It deletes the delegations, copies and layouts of From, which only its server
// could use. From must not be a migrant.
type TransferClients struct{ Transfers []Transfer }

// ClaimStates atomically gives some of a migrant's states of a file to a client, with the locks of
// their lock-owners. It skips the states that the migrant does not have. It does nothing if the
// migrant is not listed, because part of its state may have been released.
type ClaimStates struct {
	Ino             cluster.Ino
	Migrant, Client uint64
	States          []StateID
}

func migrantPrefix(id uint64) []byte { return codec.AppendUint64([]byte{prefixMigrant}, id) }

func (m Migrant) key() []byte { return codec.AppendUint64(migrantPrefix(m.ID), m.Former) }

func parseMigrantKey(key []byte) (Migrant, bool) {
	d := codec.NewDec(key[1:])
	m := Migrant{ID: d.Uint64(), Former: d.Uint64()}
	return m, d.Done() == nil && IsMigrant(m.ID)
}

// Migrants returns the list of migrants.
func (v View) Migrants() (all []Migrant) {
	prefix := []byte{prefixMigrant}
	v.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, _ []byte) bool {
		m, ok := parseMigrantKey(key)
		if !ok {
			damaged("the record of migrant", m.ID)
		}
		all = append(all, m)
		return true
	})
	return all
}

// FirstMigrant returns the lowest migrant that has a lock or a state.
func (v View) FirstMigrant() (id uint64, ok bool) {
	id, ok = v.NextClient(firstMigrant)
	return id, ok && IsMigrant(id)
}

func isListed(r fsm.Reader, id uint64) (listed bool) {
	r.Ascend(migrantPrefix(id), migrantPrefix(id+1), func(_, _ []byte) bool {
		listed = true
		return false
	})
	return listed
}

func applyListMigrants(tx *fsm.Tx, _ *fsm.Envelope, c *ListMigrants, dst []byte) ([]byte, cluster.Errno) {
	for _, m := range c.Add {
		if !IsMigrant(m.ID) {
			return dst, cluster.EINVAL
		}
		tx.Set(m.key(), nil)
	}
	for _, m := range c.Remove {
		tx.Delete(m.key())
	}
	return dst, cluster.OK
}

func applyTransferClients(tx *fsm.Tx, _ *fsm.Envelope, c *TransferClients, dst []byte) ([]byte, cluster.Errno) {
	budget := maxRelease
	for _, t := range c.Transfers {
		if t.From == t.To || IsMigrant(t.From) {
			return dst, cluster.EINVAL
		}
		ascendWithin(tx, appendClientLocks(nil, t.From), &budget, t.transferLock)
		ascendWithin(tx, appendClientStates(nil, t.From), &budget, t.transferIndexedState)
	}
	return dst, cluster.OK
}

func applyClaimStates(tx *fsm.Tx, _ *fsm.Envelope, c *ClaimStates, dst []byte) ([]byte, cluster.Errno) {
	if c.Migrant == c.Client || len(c.States) > maxStates.value() {
		return dst, cluster.EINVAL
	}
	if !isListed(tx, c.Migrant) {
		return dst, cluster.OK
	}
	t := Transfer{From: c.Migrant, To: c.Client}
	owners := map[LockOwner]bool{}
	for i := range c.States {
		s, ok := getWholeState(tx, c.Ino, &c.States[i])
		if !ok || s.Client != c.Migrant {
			continue
		}
		if s.Kind == StateLock {
			owners[s.Digest] = true
		}
		t.transferState(tx, c.Ino, s)
	}
	budget := maxLocks.value()
	locks := codec.AppendUint64(appendClientLocks(nil, c.Migrant), uint64(c.Ino))
	done := ascendWithin(tx, locks, &budget, func(tx *fsm.Tx, indexKey []byte) {
		if l, _ := parseHolderKey(indexKey); owners[l.Owner] {
			t.transferLock(tx, indexKey)
		}
	})
	if !done {
		return dst, cluster.ENOSPC
	}
	return dst, cluster.OK
}

// ascendWithin calls fn for at most *budget keys with a prefix. It subtracts them from the budget,
// and reports whether that was enough.
func ascendWithin(tx *fsm.Tx, prefix []byte, budget *int, fn func(tx *fsm.Tx, key []byte)) (done bool) {
	done = true
	tx.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, _ []byte) bool {
		if *budget == 0 {
			done = false
			return false
		}
		*budget--
		fn(tx, key)
		return true
	})
	return done
}

// transferLock transfers the lock with the given key in the index by client.
func (t Transfer) transferLock(tx *fsm.Tx, indexKey []byte) {
	indexed, _ := parseHolderKey(indexKey)
	key := appendLockKey(nil, indexed.Ino, indexed.Start, &indexed.Owner)
	val, _ := tx.Get(nil, key)
	l, ok := decodeLock(key, val)
	if !ok || l.Client != t.From {
		damaged("the lock index of client", t.From)
	}
	deleteLock(tx, &l)
	l.Client = t.To
	putLock(tx, &l)
}

// getWholeState is getState with the Owner, which a state that is stored again must keep.
func getWholeState(tx *fsm.Tx, ino cluster.Ino, other *StateID) (State, bool) {
	key := appendStateKey(nil, ino, other)
	val, ok := tx.Get(nil, key)
	if !ok {
		return State{}, false
	}
	_, s, ok := decodeStored(key, val)
	if !ok {
		damaged("a state of inode", uint64(ino))
	}
	return s, true
}

// transferIndexedState transfers the state with the given key in the index by client.
func (t Transfer) transferIndexedState(tx *fsm.Tx, indexKey []byte) {
	_, ino, other, _ := parseClientStateKey(indexKey)
	s, ok := getWholeState(tx, ino, &other)
	if !ok || s.Client != t.From {
		damaged("the state index of client", t.From)
	}
	t.transferState(tx, ino, s)
}

func (t Transfer) transferState(tx *fsm.Tx, ino cluster.Ino, s State) {
	if s.Kind != StateOpen && s.Kind != StateLock {
		dropState(tx, ino, &s)
		return
	}
	deleteState(tx, ino, &s)
	releaseLayouts(tx, ino, t.From)
	s.Client = t.To
	putState(tx, ino, &s)
}

func (c *checker) checkMigrants() {
	c.each(prefixMigrant, func(key, val []byte) {
		if _, ok := parseMigrantKey(key); !ok || len(val) > 0 {
			c.problem(Problem{Text: "the list of migrants is damaged"})
		}
	})
}
