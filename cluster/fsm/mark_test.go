package fsm

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
)

func TestMarkEndsBatch(t *testing.T) {
	entries := []cluster.Entry{
		{Index: 1, Term: 1, Command: command(Envelope{}, "set A 1;")},
		{Index: 2, Term: 1, Command: []byte{1, 4, 0, 0, 0, 0, 0}}, // a Mark as logs store it
		{Index: 3, Term: 1, Command: command(Envelope{}, "set A 2;")},
	}
	stopped := openFilled(t, Options{Dir: "group", FS: vfs.NewMem()}, 0)
	stopped.Apply(entries[:2])
	m := openFilled(t, Options{Dir: "group", FS: vfs.NewMem()}, 0)
	var s *Snapshot
	m.Listen(func(uint64, []Event) { s = m.Snapshot() })
	m.Apply(entries)
	defer s.Close()
	got, err := s.Hash(func(uint64) error { return nil })
	if want := StateHash(stopped.Reader()); err != nil || got != want {
		t.Errorf("got %x at index %d, %v; want %x at index 2", got, s.Index(), err, want)
	}
}
