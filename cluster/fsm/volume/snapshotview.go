package volume

import (
	"bytes"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A SnapshotView reads the files of a snapshot. It has no locks, opens or seals. Blobs,
// replica sets and usage counters are those of the live volume.
//
// Its results do not depend on concurrent commands, except that data may move between
// blobs, and that records vanish once the snapshot is deleted. So call Err after reading
// and before using the results.
type SnapshotView struct {
	View
	Info Snapshot

	live View
}

// At returns a view of a snapshot, or ESTALE if it is not readable. v must be a live view.
func (v View) At(id SnapshotID) (SnapshotView, error) {
	s, ok := v.Snapshot(id)
	if !ok {
		return SnapshotView{}, cluster.ESTALE
	}
	return SnapshotView{Reader: snapshotReader{v.Reader, s.horizon()}, Info: s, live: v}, nil
}

// Err returns ESTALE if the snapshot has been deleted. If it returns nil, all earlier
// reads were correct.
func (v SnapshotView) Err() error {
	if _, ok := v.live.Snapshot(v.Info.ID); !ok {
		return cluster.ESTALE
	}
	return nil
}

// SharesOldVersions reports whether a directory of the snapshot is in a tree with cluster.SharedVersions. The nearest
// directory with a setting decides. The directories are those of the snapshot, so that nobody opens a tree's past
// by moving the tree. Each counts with its present setting, or with its preserved one if it has been deleted.
func (v SnapshotView) SharesOldVersions(dir cluster.Ino) bool {
	for a, ok := v.Inode(dir); ok; a, ok = v.Inode(a.Parent) {
		setting := a.Class.OldVersions
		if live, exists := v.live.Inode(a.Ino); exists && live.Gen == a.Gen {
			setting = live.Class.OldVersions
		}
		if setting != cluster.InheritedVersions || a.Ino == cluster.RootIno {
			return setting == cluster.SharedVersions
		}
	}
	return false
}

// liveOnlyPrefixes are the first bytes of the keys that a snapshot hides.
const liveOnlyPrefixes = string(prefixLock) + string(prefixState) + string(prefixSeal) + string(prefixUnlinked)

func startsWithAny(key []byte, prefixes string) bool {
	return len(key) > 0 && strings.IndexByte(prefixes, key[0]) >= 0
}

// A snapshotReader merges the live records and old versions of one snapshot. Records move
// only from the former to the latter, so it reads in that order and needs no isolation.
type snapshotReader struct {
	live fsm.Reader
	horizon
}

// Get implements fsm.Reader.
func (r snapshotReader) Get(dst, key []byte) (val []byte, ok bool) {
	switch {
	case startsWithAny(key, liveOnlyPrefixes):
		return dst, false
	case !startsWithAny(key, versionedPrefixes):
		return r.live.Get(dst, key)
	}
	if val, ok := r.live.Get(dst, key); ok && r.covers(key, val[len(dst):]) {
		return val, true
	}
	r.live.Ascend(appendHistoryKey(nil, key, r.id), appendHistoryKey(nil, key, afterSnapshots), func(_, old []byte) bool {
		if ok = r.covers(key, old); ok {
			dst = append(dst, old...)
		}
		return false
	})
	return dst, ok
}

// Ascend buffers live records in pages that grow up to these bounds.
const (
	maxPageRecords = 256
	maxPageBytes   = 256 << 10
)

// Ascend implements fsm.Reader for ranges whose keys share their first byte.
func (r snapshotReader) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	switch {
	case startsWithAny(lower, liveOnlyPrefixes):
		return
	case !startsWithAny(lower, versionedPrefixes):
		r.live.Ascend(lower, upper, fn)
		return
	}
	for limit := 4; bytes.Compare(lower, upper) < 0; limit = min(4*limit, maxPageRecords) {
		page, end := r.livePage(lower, upper, limit)
		if !r.merge(page, lower, end, fn) {
			return
		}
		lower = end
	}
}

type keyValue struct{ key, val []byte }

// livePage visits up to limit live records, which are all those in [lower, end), and
// returns the ones in the snapshot.
func (r snapshotReader) livePage(lower, upper []byte, limit int) (page []keyValue, end []byte) {
	var buf []byte
	end = upper
	r.live.Ascend(lower, upper, func(key, val []byte) bool {
		if limit--; limit < 0 || len(buf) >= maxPageBytes {
			end = bytes.Clone(key)
			return false
		}
		if r.covers(key, val) {
			start := len(buf)
			buf = append(append(buf, key...), val...)
			page = append(page, keyValue{buf[start : start+len(key)], buf[start+len(key):]})
		}
		return true
	})
	return page, end
}

// merge calls fn for page and the snapshot's old versions in [lower, upper), in order. It
// returns false if fn does.
func (r snapshotReader) merge(page []keyValue, lower, upper []byte, fn func(key, val []byte) bool) bool {
	more := true
	emitBefore := func(key []byte) {
		for ; more && len(page) > 0 && bytes.Compare(page[0].key, key) < 0; page = page[1:] {
			more = fn(page[0].key, page[0].val)
		}
	}
	ascendHistory(r.live, lower, upper, func(key []byte, death SnapshotID, val []byte) bool {
		if emitBefore(key); !more || death < r.id || !r.covers(key, val) {
			return more
		}
		if len(page) > 0 && bytes.Equal(page[0].key, key) {
			page = page[1:] // it moved to the history after the page was read
		}
		more = fn(key, val)
		return more
	})
	emitBefore(upper)
	return more
}
