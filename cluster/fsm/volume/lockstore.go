package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func appendLockValue(dst []byte, l *LockInfo) []byte {
	dst = codec.AppendUint64(dst, l.End)
	dst = codec.AppendBool(dst, l.Exclusive)
	dst = codec.AppendUint32(dst, uint32(l.Writer))
	dst = codec.AppendUint64(dst, l.Client)
	return codec.AppendBytes(dst, l.Wire)
}

// decodeLock decodes a stored lock. Its Wire aliases val.
func decodeLock(key, val []byte) (l LockInfo, ok bool) {
	d := codec.NewDec(key)
	d.Uint8()
	l.Ino, l.Start = cluster.Ino(d.Uint64()), d.Uint64()
	copy(l.Owner[:], d.Fixed(len(l.Owner)))
	if d.Done() != nil {
		return l, false
	}
	d = codec.NewDec(val)
	l.End, l.Exclusive = d.Uint64(), d.Bool()
	l.Writer, l.Client = cluster.WriterID(d.Uint32()), d.Uint64()
	l.Wire = d.Bytes(maxWire)
	return l, d.Done() == nil && l.Start <= l.End
}

// ascendLocks calls fn for the locks on ino in order of start offset, until it returns false.
// Wire is valid during the call.
func ascendLocks(r fsm.Reader, ino cluster.Ino, fn func(l *LockInfo) bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	lower := appendLockBound(s.key[:0], ino)
	upper := codec.AppendUpper(s.key[len(lower):len(lower)], lower)
	r.Ascend(lower, upper, func(key, val []byte) bool { return fn(mustDecodeLock(ino, key, val)) })
}

func mustDecodeLock(ino cluster.Ino, key, val []byte) *LockInfo {
	l, ok := decodeLock(key, val)
	if !ok {
		damaged("a lock on inode", uint64(ino))
	}
	return &l
}

// selectLocks is like ascendLocks, but may omit the locks that lack a tag or have no byte of [start, end].
func selectLocks(r fsm.Reader, ino cluster.Ino, tag, start, end uint64, fn func(l *LockInfo) bool) {
	if ino == 0 { // its keys are the index by client, at which a command must fail on every replica alike
		ascendLocks(r, ino, fn)
		return
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	lower := appendLockBound(s.key[:0], ino)
	upper := s.key[len(lower):len(lower)]
	if end == maxOffset {
		upper = codec.AppendUpper(upper, lower)
	} else {
		upper = codec.AppendUint64(append(upper, lower...), end+1)
	}
	fsm.Select(r, lower, upper, fsm.Filter{Tag: tag, Reach: start}, func(key, val []byte) bool {
		return fn(mustDecodeLock(ino, key, val))
	})
}

// countLocks returns the number of locks on ino.
func countLocks(tx *fsm.Tx, ino cluster.Ino) int {
	var prefix [1 + 8]byte
	if n, ok := tx.Count(appendLockBound(prefix[:0], ino)); ok {
		return n
	}
	n := 0
	selectLocks(tx, ino, 0, 0, maxOffset, func(*LockInfo) bool {
		n++
		return true
	})
	return n
}

// OwnerLocks is Locks for the locks of one owner.
func (v View) OwnerLocks(ino cluster.Ino, owner LockOwner, fn func(l *LockInfo) bool) {
	selectLocks(v.Reader, ino, ownerTag(owner), 0, maxOffset, func(l *LockInfo) bool { return l.Owner != owner || fn(l) })
}

// ClientLocks is Locks for the locks of one client.
func (v View) ClientLocks(ino cluster.Ino, client uint64, fn func(l *LockInfo) bool) {
	selectLocks(v.Reader, ino, client, 0, maxOffset, func(l *LockInfo) bool { return l.Client != client || fn(l) })
}

// putLock stores a lock and its index key.
func putLock(tx *fsm.Tx, l *LockInfo) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendLockValue(s.val[:0], l)
	tx.Set(appendLockKey(s.key[:0], l.Ino, l.Start, &l.Owner), s.val)
	tx.Set(appendHolderKey(s.key[:0], l), nil)
}

// deleteLock deletes a lock and its index key.
func deleteLock(tx *fsm.Tx, l *LockInfo) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Delete(appendLockKey(s.key[:0], l.Ino, l.Start, &l.Owner))
	tx.Delete(appendHolderKey(s.key[:0], l))
}

// dropLocks deletes all locks on an inode that is being deleted.
func dropLocks(tx *fsm.Tx, ino cluster.Ino) {
	ascendLocks(tx, ino, func(l *LockInfo) bool {
		deleteLock(tx, l)
		return true
	})
}
