package volume

import (
	"bytes"
	"iter"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Holders returns the clients with ids in [first, last] that have a lock or a state, each
// with the Wire of one of its locks or the Owner of one of its states. last must be less
// than the largest uint64.
func (v View) Holders(first, last uint64) map[uint64][]byte {
	holders := map[uint64][]byte{}
	for client := range v.indexedClients(appendClientStates, first, last) {
		v.ClientStates(client, func(_ cluster.Ino, s *State) bool {
			holders[client] = bytes.Clone(s.Owner)
			return false
		})
	}
	for client := range v.indexedClients(appendClientLocks, first, last) {
		v.LocksOf(client, func(l *LockInfo) bool {
			holders[client] = l.Wire
			return false
		})
	}
	return holders
}

// LocksOf calls fn for each lock of a client by inode, until it returns false.
func (v View) LocksOf(client uint64, fn func(*LockInfo) bool) {
	v.Ascend(appendClientLocks(nil, client), appendClientLocks(nil, client+1), func(key, _ []byte) bool {
		l, ok := parseHolderKey(key)
		if !ok {
			damaged("the lock index of client", client)
		}
		key = appendLockKey(nil, l.Ino, l.Start, &l.Owner)
		val, _ := v.Get(nil, key)
		if l, ok = decodeLock(key, val); !ok || l.Client != client {
			return true // released meanwhile
		}
		return fn(&l)
	})
}

// indexedClients yields the clients in [first, last] of an index, with one seek for each.
func (v View) indexedClients(index func([]byte, uint64) []byte, first, last uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for client := first; client <= last; client++ {
			lower, found := index(nil, client), false
			v.Ascend(lower, index(nil, last+1), func(key, _ []byte) bool {
				d := codec.NewDec(key[len(lower)-8:])
				client, found = d.Uint64(), d.Err() == nil
				return false
			})
			if !found || !yield(client) {
				return
			}
		}
	}
}

// AllLocks yields the volume's locks by inode and offset. Wire is valid during the call.
func (v View) AllLocks(yield func(*LockInfo) bool) {
	v.Ascend(appendLockBound(nil, 1), []byte{prefixLock + 1}, func(key, val []byte) bool {
		l, ok := decodeLock(key, val)
		if !ok {
			damaged("a lock on inode", uint64(l.Ino))
		}
		return yield(&l)
	})
}

// CountHoldings returns the number of locks and states of the clients that Holders would return.
func (v View) CountHoldings(first, last uint64) (n int) {
	count := func(_, _ []byte) bool { n++; return true }
	v.Ascend(appendClientLocks(nil, first), appendClientLocks(nil, last+1), count)
	v.Ascend(appendClientStates(nil, first), appendClientStates(nil, last+1), count)
	return n
}
