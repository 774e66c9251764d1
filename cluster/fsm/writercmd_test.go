package fsm

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
)

// TestMalformedEngineCommands sends commands of the engine with a byte too many, without a node, and with
// too many sessions. Each must fail with EINVAL and change nothing. The most sessions must be accepted.
func TestMalformedEngineCommands(t *testing.T) {
	m := openTest(t, vfs.NewMem())
	var index uint64
	apply := func(command []byte) error {
		index++
		_, err := SplitResult(m.Apply([]cluster.Entry{{Index: index, Term: 1, Command: command}})[0])
		return err
	}
	encode := func(b Body) []byte { return AppendCommand(nil, Envelope{}, b) }
	session := [16]byte{1}
	drop := func(n int) []byte {
		return encode(&DropSessions{Sessions: append(make([][16]byte, n-1), session)})
	}
	if err := apply(command(Envelope{Origin: Origin{Session: session, Seq: 1}}, "")); err != nil {
		t.Fatal(err)
	}
	for name, malformed := range map[string][]byte{
		"a long OpenWriter":   append(encode(&OpenWriter{Node: "n", Nonce: 1}), 0),
		"a long DropSessions": append(drop(1), 0),
		"a long Mark":         append(encode(&Mark{}), 0),
		"no node":             encode(&OpenWriter{Nonce: 1}),
		"too many sessions":   drop(MaxDropSessions + 1),
	} {
		if err := apply(malformed); err != cluster.EINVAL {
			t.Errorf("%s: got %v, want EINVAL", name, err)
		}
		if len(m.Writers()) != 0 || !HasSession(m.Reader(), session) {
			t.Fatalf("%s: the command has had an effect", name)
		}
	}
	if err := apply(drop(MaxDropSessions)); err != nil || HasSession(m.Reader(), session) {
		t.Errorf("the most sessions: got %v, or the session stays", err)
	}
}

// TestFenceRetiresOnlyOnRequest fences a writer without the option Retired, and with both of its values. Only true may retire the writer.
func TestFenceRetiresOnlyOnRequest(t *testing.T) {
	for option, want := range map[string]bool{"": false, "\x00": false, "\x01": true} {
		m := openTest(t, vfs.NewMem())
		m.Apply([]cluster.Entry{
			{Index: 1, Term: 1, Command: AppendCommand(nil, Envelope{}, &OpenWriter{Node: "n", Nonce: 1})},
			{Index: 2, Term: 1, Command: append(AppendCommand(nil, Envelope{}, &FenceWriter{Writer: 1}), option...)},
		})
		if w := m.Writers()[0]; !w.Fenced || w.Retired != want {
			t.Errorf("with the option %q: got %+v", option, w)
		}
	}
}
