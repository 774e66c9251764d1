package volume

import (
	"errors"
	"testing"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A joinedLog applies the commands of one writer to a volume with one file.
type joinedLog struct {
	*testing.T
	machine *fsm.Machine
	index   uint64
}

const joinedIno = cluster.RootIno + 1

func newJoinedLog(t *testing.T) *joinedLog {
	m, err := fsm.Open(fsm.Options{Dir: "volume", FS: pebblevfs.NewMem(), Core: New()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	l := &joinedLog{T: t, machine: m}
	l.apply(fsm.Envelope{}, Format{Mode: 0o755, Class: cluster.Class{Copies: 1}}, nil)
	l.apply(fsm.Envelope{}, &fsm.OpenWriter{Node: "a", Nonce: 1}, nil)
	l.apply(fsm.Envelope{Writer: 1}, Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1}, nil)
	return l
}

func (l *joinedLog) apply(env fsm.Envelope, b fsm.Body, want error) {
	l.Helper()
	l.index++
	env.Seq = l.index
	results := l.machine.Apply([]cluster.Entry{{Index: l.index, Term: 1, Command: fsm.AppendCommand(nil, env, b)}})
	if _, err := fsm.SplitResult(results[0]); !errors.Is(err, want) {
		l.Fatalf("%+v: got %v, want %v", b, err, want)
	}
}

// join commits one byte at an offset for some origins.
func (l *joinedLog) join(off uint64, want error, origins ...fsm.Origin) {
	l.Helper()
	l.apply(fsm.Envelope{Writer: 1}, CommitExtents{Ino: joinedIno, Extents: []NewExtent{{Off: off, Len: 1, Bytes: []byte{1}}}, Joined: origins}, want)
}

// wantStored checks whether an origin has the result of a successful commit.
func (l *joinedLog) wantStored(o fsm.Origin, want bool) {
	l.Helper()
	s, found := fsm.LoadResult(l.machine.Reader(), &o)
	if got := found && s.Kind == KindCommitExtents; got != want {
		l.Errorf("%+v has a result: %v, want %v", o, got, want)
	}
}

func slotOrigin(slot, seq uint32) fsm.Origin {
	return fsm.Origin{Session: [16]byte{1}, Slot: slot, Seq: seq, Ordered: true}
}

func TestJoinedCommitIsAllOrNothing(t *testing.T) {
	l := newJoinedLog(t)
	first, second, third := slotOrigin(1, 5), slotOrigin(2, 5), slotOrigin(3, 5)
	l.join(cluster.MaxFileSize, cluster.EFBIG, first, second)
	l.wantStored(first, false)
	l.wantStored(second, false)

	l.join(0, nil, first, second)
	l.wantStored(first, true)
	l.wantStored(second, true)

	for _, executed := range []fsm.Origin{second, slotOrigin(2, 4)} {
		l.join(1, cluster.ERETRY, third, executed)
		l.wantStored(third, false)
	}
	l.join(1, nil) // a later command stores nothing for the refused origins
	l.wantStored(third, false)
}

// TestJoinedCommitKeepsSlots checks that a joined commit keeps the earlier results of its request, and never
// moves a slot back.
func TestJoinedCommitKeepsSlots(t *testing.T) {
	l := newJoinedLog(t)
	earlier, later := slotOrigin(1, 5), slotOrigin(1, 5)
	later.Op = 1
	l.join(0, nil, earlier)
	l.join(1, nil, later, slotOrigin(2, 7), slotOrigin(2, 6))
	l.wantStored(earlier, true)
	l.wantStored(later, true)
	l.wantStored(slotOrigin(2, 7), true)
}
