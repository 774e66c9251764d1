package volume

import (
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A missCounter counts the records that commands did not find in the cache.
type missCounter struct {
	core
	missed uint64
}

func (c *missCounter) Apply(tx *fsm.Tx, index uint64, env *fsm.Envelope, body []byte) []byte {
	before := tx.Missed()
	result := c.core.Apply(tx, index, env, body)
	c.missed += tx.Missed() - before
	return result
}

// newDataCached is newData with caches of the default size, which evict nothing in a short test.
func newDataCached(t fataler, core fsm.Core) *dataEnv {
	m, err := fsm.Open(fsm.Options{Dir: "volume", FS: vfs.NewMem(), Core: core})
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return newDataOn(t, m)
}

// prefetch does what Machine.Prefetch does for an entry, in this goroutine.
func (e *dataEnv) prefetch(entry cluster.Entry) {
	env, body, err := fsm.ParseCommand(entry.Command)
	if err != nil {
		e.t.Fatalf("parse: %v", err)
	}
	core{}.Prefetch(e.m.Reader(), env.Kind, body)
}

// createOpened and closeCreated are the commands for the i'th empty file of a new volume.
func createOpened(i int) fsm.Body {
	open := &State{Other: closeCreated(i).Refs[0].Other, Client: 1, Access: ShareWrite, Owner: []byte("open id:12345678")}
	return Create{Dir: cluster.RootIno, Name: strconv.Itoa(i), Type: cluster.TypeRegular, Gen: 1, Open: open}
}

func closeCreated(i int) DropStates {
	return DropStates{Refs: []StateRef{{Ino: cluster.Ino(i) + 2, Other: StateID{byte(i), byte(i >> 8), byte(i >> 16)}}}}
}

// TestPrefetchLeavesNoLookups counts the lookups in the database that remain for the apply goroutine.
func TestPrefetchLeavesNoLookups(t *testing.T) {
	counter := &missCounter{}
	e := newDataCached(t, counter)
	defer e.close()
	e.open("a", "n1")
	const files = 100
	for _, step := range []struct {
		name    string
		command func(i int) fsm.Body
	}{
		{"create", createOpened},
		{"close", func(i int) fsm.Body { return closeCreated(i) }},
		{"rename", func(i int) fsm.Body {
			return Rename{FromDir: cluster.RootIno, FromName: strconv.Itoa(i), ToDir: cluster.RootIno, ToName: "r" + strconv.Itoa(i)}
		}},
		{"remove", func(i int) fsm.Body { return Remove{Dir: cluster.RootIno, Name: "r" + strconv.Itoa(i)} }},
	} {
		for i := range 1 + files {
			if i == 1 {
				counter.missed = 0 // the first command reads the volume's own records
			}
			entry := e.entry("a", step.command(i))
			e.prefetch(entry)
			if _, err := fsm.SplitResult(e.m.Apply([]cluster.Entry{entry})[0]); err != nil {
				t.Fatalf("%s: %v", step.name, err)
			}
		}
		if counter.missed > 0 {
			t.Errorf("%s: %d lookups remain for %d files", step.name, counter.missed, files)
		}
	}
}

// BenchmarkCreateClose times the apply goroutine for a create and a close.
func BenchmarkCreateClose(b *testing.B) {
	for _, prefetched := range []bool{false, true} {
		b.Run("prefetched="+strconv.FormatBool(prefetched), func(b *testing.B) {
			e := newDataCached(b, New())
			defer e.close()
			e.open("a", "n1")
			apply := func(first int, command func(int) fsm.Body) {
				b.StopTimer()
				e.log = e.log[:0]
				for i := first; i < first+benchBatch; i++ {
					entry := e.entry("a", command(i))
					if prefetched {
						e.prefetch(entry)
					}
				}
				b.StartTimer()
				e.m.Apply(e.log)
			}
			for i := 0; i < b.N; i += benchBatch {
				apply(i, createOpened)
				apply(i, func(i int) fsm.Body { return closeCreated(i) })
			}
		})
	}
}
