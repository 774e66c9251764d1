package fsm

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A shrinkingCore sets the value of a key, given as its length and the key, to as many
// random bytes, and says what is of no use any more then.
type shrinkingCore struct{ silent bool }

func (c shrinkingCore) Apply(tx *Tx, _ uint64, _ *Envelope, body []byte) []byte {
	n, key := int(binary.BigEndian.Uint32(body)), body[4:]
	if old, ok := tx.Get(nil, key); ok && len(old) > n && !c.silent {
		tx.Waste(key, len(old)-n)
	}
	value := make([]byte, n)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	tx.Set(key, value)
	return tx.Result(cluster.OK)
}

// TestWaste: large values that small ones have replaced take no space for long, also if
// the machine is closed between the two.
func TestWaste(t *testing.T) {
	testtier.FullOnly(t)
	const values, size, least = 4000, 4096, 1 << 20
	for _, c := range []struct {
		name           string
		silent, reopen bool
	}{{"at once", false, false}, {"after a restart", false, true}, {"what nobody speaks of", true, false}} {
		t.Run(c.name, func(t *testing.T) {
			o := Options{Dir: "m", FS: vfs.NewMem(), Core: shrinkingCore{c.silent}, MemTableBytes: 1 << 20, leastWaste: least}
			if c.reopen {
				o.leastWaste = 1 << 30
			}
			m, err := Open(o)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { m.Close() }()
			index := uint64(0)
			set := func(i, n int) {
				index++
				body := binary.BigEndian.AppendUint32(nil, uint32(n))
				body = binary.BigEndian.AppendUint32(append(body, 'E'), uint32(i))
				m.Apply([]cluster.Entry{{Index: index, Term: 1, Command: AppendCommand(nil, Envelope{}, script(body))}})
			}
			for _, n := range []int{size, 16} {
				for i := range values {
					set(i, n)
				}
			}
			if c.reopen {
				if err := m.Close(); err != nil {
					t.Fatal(err)
				}
				o.leastWaste = least
				if m, err = Open(o); err != nil {
					t.Fatal(err)
				}
				set(0, 16)
			}
			taken := func() uint64 {
				if _, _, err := m.Flush(); err != nil {
					t.Fatal(err)
				}
				n, err := m.current.Load().db.EstimateDiskUsage([]byte{'A'}, []byte{'Z'})
				if err != nil {
					t.Fatal(err)
				}
				return n
			}
			small := func() bool { return taken() < 2*least }
			if c.silent {
				time.Sleep(100 * time.Millisecond)
				if small() {
					t.Error("this store does without: then so should we")
				}
				return
			}
			testtier.Eventually(t, "the store shrinks", small)
			m.Apply(nil)
			if v, ok := m.Reader().Get(nil, binary.BigEndian.AppendUint32([]byte{'E'}, 7)); !ok || len(v) != 16 || bytes.Equal(v, make([]byte, 16)) {
				t.Errorf("a value is %x", v)
			}
		})
	}
}
