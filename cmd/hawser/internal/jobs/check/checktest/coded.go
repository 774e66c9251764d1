// Package checktest builds a volume with one erasure-coded file, for tests of the code that
// checks such blobs.
package checktest

import (
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/erasure"
)

// Coded is volume 1, whose only file is in one blob with the code 2+1.
type Coded struct {
	View    volume.View
	Blob    cluster.BlobID
	Code    cluster.Code
	Members []cluster.StoreID // of the blob's replica set, in the order of the shards
	Data    []byte
	Shards  []erasure.Shard
}

// Key returns the key of one of the shards, which are counted from 1.
func (c *Coded) Key(shard int) cluster.BlobKey {
	return cluster.BlobKey{Group: 1, Blob: c.Blob, Shard: uint8(shard)}
}

// NewCoded returns a Coded that lasts until the test ends.
func NewCoded(t *testing.T) *Coded {
	t.Helper()
	c := &Coded{
		Blob: cluster.MakeBlobID(1, 1), Code: cluster.Code{K: 2, M: 1}, Members: []cluster.StoreID{4, 7, 5}, Data: make([]byte, 100_000),
	}
	_, _ = rand.NewChaCha8([32]byte{3}).Read(c.Data) // it never fails
	coded, err := erasure.Encode(c.Code, [][]byte{c.Data}, checksum.Sums(nil).Append(c.Data))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(coded.Release)
	c.Shards = coded.Shards
	m, err := fsm.Open(fsm.Options{Dir: "/state", FS: vfs.NewMem(), Core: volume.New()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	seq := uint64(0)
	for i, b := range []fsm.Body{
		volume.Format{HashKey: [16]byte{1}, Mode: 0o755, Class: cluster.Class{Copies: 3}},
		&fsm.OpenWriter{Node: "n1", Nonce: 7},
		volume.PutReplicaSet{Set: volume.ReplicaSet{Members: c.Members, Copies: 3, Code: c.Code}},
		volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1},
		volume.CommitExtents{
			Ino: 2, Blobs: []volume.NewBlob{{ID: c.Blob, Set: 1, Epoch: 1, Len: uint32(len(c.Data)), CRC: checksum.Sum(c.Data)}},
			Extents: []volume.NewExtent{{Len: uint32(len(c.Data)), Blob: c.Blob}},
		},
	} {
		env := fsm.Envelope{Time: 1}
		if i > 2 {
			seq++
			env.Writer, env.Seq, env.LowWater = 1, seq, 1
		}
		r := m.Apply([]cluster.Entry{{Index: uint64(i + 2), Term: 1, Command: fsm.AppendCommand(nil, env, b)}})
		if _, err := fsm.SplitResult(r[0]); err != nil {
			t.Fatalf("%T: %v", b, err)
		}
	}
	c.View = volume.View{Reader: m.Reader()}
	return c
}
