package volume

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// panicOf returns the text of fn's panic, or "<nil>".
func panicOf(fn func()) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	fn()
	return ""
}

// TestDamagedRecordsStopTheirReaders adds one damaged record at a time. A reader must panic with a report
// of the damage, and a command must fail, so that neither decides anything from that record.
func TestDamagedRecordsStopTheirReaders(t *testing.T) {
	e := newSealEnv(t)
	job := e.updatedJob()
	lock, state := LockInfo{Ino: e.file, Client: 7, Start: 5, End: 9}, lockerState(1, 7)
	lockKey, lockVal := string(appendLockKey(nil, e.file, 5, &lock.Owner)), appendLockValue(nil, &lock)
	stateKey, stateVal := string(appendStateKey(nil, e.file, &state.Other)), appendStateBody(nil, &state)
	lockIndex, stateIndex := string(appendHolderKey(nil, &lock)), string(appendClientStateKey(nil, 7, e.file, &state.Other))
	layouts, crowded := string(layoutKey(e.file, 7)), layoutRecord{fences: make([]layoutFence, maxLayoutFences+1)}
	longer := func(val []byte) []byte { return append(slices.Clone(val), 0) }
	empty, truncated := []byte{}, []byte{0x80}

	readLocks := []func(){func() { e.lockRanges(e.file) }, func() { e.view.AllLocks(func(*LockInfo) bool { return true }) }}
	states, holders := func() { e.states(e.file) }, func() { e.view.Holders(7, 7) }
	readLayouts := []func(){func() { loadLayouts(e.view.Reader, e.file, 7) }}
	release := ReleaseClient{Client: 7}
	for _, c := range []struct {
		name    string
		records raw
		readers []func()
		command fsm.Body
	}{
		{"a lock's key", raw{lockKey + "x": lockVal}, readLocks, nil},
		{"a lock's value", raw{lockKey: longer(lockVal)}, readLocks, readLock(0, 0).on(e.file)},
		{"a lock's range", raw{lockKey: appendLockValue(nil, &LockInfo{End: 4})}, readLocks, nil},
		{"the lock index", raw{lockIndex + "x": empty}, []func(){holders}, release},
		{"a state's key", raw{stateKey + "x": stateVal}, []func(){states}, nil},
		{"a state's value", raw{stateKey: longer(stateVal), stateIndex: empty}, []func(){states, holders}, dropOf(e.file, 1)},
		{"a state's access", raw{stateKey: appendStateBody(nil, &State{Access: 4})}, []func(){states}, nil},
		{"the state index", raw{stateKey: stateVal, stateIndex + "x": empty}, []func(){holders}, release},
		{"a missing state", raw{stateIndex: empty}, nil, release},
		{"the count of denials", raw{string(appendStateBound(nil, 0)): truncated}, []func(){func() { e.view.Denying() }}, nil},
		{"a layout record", raw{layouts: truncated}, readLayouts, nil},
		{"too many fences", raw{layouts: crowded.encode()}, readLayouts, nil},
		{"a key's fence", raw{string(keyFenceKey(3)): truncated}, []func(){func() { e.view.KeyFence(3) }}, nil},
		{"a guard", raw{string(guardKey(job.ID)): truncated}, []func(){func() { e.view.DeletionGuard(job.JobKey) }}, nil},
		{"a hold", raw{string(appendUnlinkedKey(nil, unlinkedHeld, 99)): truncated}, nil, ReleaseUnlinked{Inos: []cluster.Ino{99}}},
	} {
		e.corrupt(c.records)
		for i, read := range c.readers {
			if got := panicOf(read); !strings.Contains(got, "is damaged") {
				t.Errorf("%s: reader %d panics with %s", c.name, i, got)
			}
		}
		if c.command != nil {
			e.ends(c.name, c.command, cluster.EINTERNAL)
		}
		for key := range c.records {
			e.corrupt(raw{key: nil})
		}
	}
}

// TestCheckFindsBadLayouts adds one bad layout record at a time. Check must report each.
func TestCheckFindsBadLayouts(t *testing.T) {
	e := newSealEnv(t)
	e.must("a", granted(e.file, lockerState(1, 7)))
	valid := new(layoutRecord).encode()
	for _, c := range []struct {
		key, val []byte
		want     string
	}{
		{layoutKey(e.file, 7), []byte{0x80}, "is corrupt"},
		{append(layoutKey(e.file, 7), 0), valid, "is corrupt"},
		{layoutKey(e.file, 8), valid, "no open"},
	} {
		e.corrupt(raw{string(c.key): c.val})
		if got := e.problems(); len(got) != 1 || !strings.Contains(got[0], c.want) {
			t.Errorf("Check reports %q, want %q", got, c.want)
		}
		e.corrupt(raw{string(c.key): nil})
	}
}
