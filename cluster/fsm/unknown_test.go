package fsm_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func TestUnknownCommand(t *testing.T) {
	env := fsm.Envelope{Writer: 1, Seq: 1, LowWater: 5, Origin: fsm.Origin{Session: [16]byte{1}, Seq: 1}}
	encode := func(b fsm.Body) []byte { return fsm.AppendCommand(nil, env, b) }
	patch := func(b fsm.Body, at int, value byte) []byte {
		cmd := encode(b)
		cmd[(at+len(cmd))%len(cmd)] = value
		return cmd
	}
	for _, c := range []struct {
		name    string
		core    fsm.Core
		command []byte
		stops   bool
	}{
		{"envelope version", volume.New(), patch(volume.Reap{}, 0, fsm.CommandVersion+1), true},
		{"engine kind", volume.New(), patch(volume.Reap{}, 1, byte(fsm.KindSkipWriters-1)), true},
		{"engine field", volume.New(), append(encode(&fsm.FenceWriter{Writer: 1, Retired: true}), 0), true},
		{"volume kind", volume.New(), patch(volume.Reap{}, 1, 125), true},
		{"volume field", volume.New(), append(encode(volume.Reap{}), 0), true},
		{"clone flag", volume.New(), patch(volume.Clone{}, -1, 0x80), true},
		{"lock flag", volume.New(), patch(volume.Lock{}, -1, 0x80), true},
		{"registry kind", registry.New(), patch(&registry.Rebalance{}, 1, 127), true},
		{"registry field", registry.New(), append(encode(&registry.Rebalance{}), 0), true},
		{"flag in a boolean", registry.New(), patch(&registry.DrainStore{}, -1, 2), true},
		{"feature level", registry.New(), encode(&registry.RaiseLevel{Level: cluster.NewestLevel + 1}), true},
		{"long node name", registry.New(), encode(&registry.RemoveNode{ID: cluster.NodeID(strings.Repeat("n", 999))}), false},
		{"long lock owner", volume.New(), encode(volume.Lock{Wire: make([]byte, 9999)}), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var reported error
			open := func() *fsm.Machine {
				m, err := fsm.Open(fsm.Options{
					Dir: "group", FS: vfs.NewMem(), Core: c.core, MemTableBytes: 256 << 10,
					OnUnknown: func(err error) { reported = err },
				})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = m.Close() })
				return m
			}
			log := []cluster.Entry{
				{Index: 1, Term: 1, Command: encode(&fsm.OpenWriter{Node: "n1", Nonce: 1})},
				{Index: 2, Term: 1, Command: c.command},
				{Index: 3, Term: 1, Command: encode(&fsm.OpenWriter{Node: "n2", Nonce: 1})},
			}
			m := open()
			results := m.Apply(log)
			m.Apply(log[2:])
			m.StoreConfiguration(4, 1, []byte("members"))
			applied, _ := m.Applied()
			if !c.stops {
				if _, err := fsm.SplitResult(results[1]); !errors.Is(err, cluster.EINVAL) || applied != 4 || reported != nil {
					t.Fatalf("got %v, index %d, reported %v; want EINVAL, 4, nil", err, applied, reported)
				}
				return
			}
			if applied != 1 || !errors.Is(reported, cluster.EVERSION) || !errors.Is(m.Err(), reported) {
				t.Fatalf("got index %d, reported %v; want 1, EVERSION", applied, reported)
			}
			want := open()
			want.Apply(log[:1])
			if fsm.StateHash(m.Reader()) != fsm.StateHash(want.Reader()) || !slices.Equal(m.Writers(), want.Writers()) {
				t.Error("the unknown command changed the state")
			}
		})
	}
}
