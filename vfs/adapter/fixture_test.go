package adapter

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/placement/placementtest"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
)

const (
	testGroup    = cluster.GroupID(7)
	testCapacity = 64 << 20 // bytes of a store
)

var testCode = cluster.Code{K: 2, M: 1}

type storeIDs = []cluster.StoreID

// A site is a volume's real state machine, with real stores that are each on a node of their own.
type site struct {
	*sizedVolume
	blobs     Blobs
	placement *placement.Placement
	nodes     map[string]*storeNode // by address
	down      map[cluster.StoreID]bool
}

type storeNode struct {
	*blob.Server
	fs    pebblevfs.FS
	store *segment.Store
}

// newSite returns a site with the stores 1 to n.
func newSite(t *testing.T, n int) *site {
	s := &site{sizedVolume: newSizedVolume(t, 100), nodes: map[string]*storeNode{}, down: map[cluster.StoreID]bool{}}
	s.blobs = Blobs{Client: blob.NewClient(s, blob.NewServer(nil)), Locate: s.Addr}
	s.placement = placementtest.New(placement.Config{Map: siteMap{site: s}, Client: s.blobs.Client, Hedge: time.Minute})
	for i := range n {
		id, node := cluster.StoreID(i+1), &storeNode{Server: blob.NewServer(nil), fs: pebblevfs.NewMem()}
		var err error
		node.store, err = segment.Open("/disk", segment.Options{FS: node.fs, Manual: true, SegmentSize: 1 << 20, Capacity: testCapacity, IndexCache: 256 << 10})
		s.succeed(err)
		t.Cleanup(func() { s.succeed(node.store.Close()) })
		node.Add(id, node.store)
		node.Pulls(s.blobs.Client, blob.PullLimits{})
		node.Makes(func(ctx context.Context, q *blob.ShardRequest, dst []byte, pay func(int) error) error {
			c := placement.Coded{Blob: q.Key.Blob, Len: q.Len, Code: q.Code, Members: q.From}
			return s.placement.Shard(ctx, q.Key.Group, c, q.CRC, int(q.Key.Shard)-1, dst, pay)
		})
		addr, _ := s.Addr(id)
		s.nodes[addr] = node
	}
	return s
}

func (s *site) succeed(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) equal(what string, got, want any) {
	s.Helper()
	if !reflect.DeepEqual(got, want) {
		s.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func (s *site) Addr(id cluster.StoreID) (addr string, up bool) {
	return fmt.Sprint("node", id), !s.down[id]
}

// Call implements blob.Transport. A node that is thought to be down still answers.
func (s *site) Call(ctx context.Context, addr string, g cluster.GroupID, head []byte, body ...[]byte) (blob.Response, error) {
	node := s.nodes[addr]
	if node == nil {
		return blob.Response{}, cluster.EAGAIN.Errorf("there is no node at %s", addr)
	}
	reply, err := node.Serve(ctx, &blob.Request{Group: g, Head: head, Body: slices.Concat(body...)})
	if err != nil {
		return blob.Response{}, err
	}
	if reply.Done != nil {
		defer reply.Done()
	}
	return blob.Response{Head: slices.Clone(reply.Head), Body: slices.Concat(reply.Body...), Free: func() {}}, nil
}

func (s *site) node(id cluster.StoreID) *storeNode {
	addr, _ := s.Addr(id)
	return s.nodes[addr]
}

// A sample is a blob with contents and a length of its own.
type sample struct {
	repair.Blob
	data []byte
}

func (b sample) key(shard uint8) cluster.BlobKey {
	return cluster.BlobKey{Group: testGroup, Blob: b.ID, Shard: shard}
}

// shard returns the contents of the blob's copy, or of a shard of testCode.
func (s *site) shard(b sample, n uint8) []byte {
	if n == 0 {
		return b.data
	}
	coded, err := erasure.Encode(testCode, [][]byte{b.data}, sumsOf(b.data))
	s.succeed(err)
	defer coded.Release()
	return slices.Concat(coded.Shards[n-1].Data...)
}

func sumsOf(data []byte) checksum.Sums { return checksum.Sums(nil).Append(data) }

// newSample returns the writer's next blob.
func (s *site) newSample() sample {
	s.written++
	data := make([]byte, 5000+10*s.written)
	_, _ = rand.NewChaCha8([32]byte{byte(s.written), byte(s.written >> 8)}).Read(data) // it never fails
	return sample{ID: cluster.MakeBlobID(1, s.written), Len: uint32(len(data)), CRC: checksum.Sum(data), data: data}
}

// asWriter applies a command of the writer that has put no blob after the one numbered lowWater.
func (s *site) asWriter(c fsm.Body, lowWater uint32) {
	s.Helper()
	s.index++
	s.seq++
	env := fsm.Envelope{Time: 1, Writer: 1, Lane: 1, Seq: s.seq, LowWater: lowWater}
	results := s.Apply([]cluster.Entry{{Index: s.index, Term: 1, Command: fsm.AppendCommand(nil, env, c)}})
	_, err := fsm.SplitResult(results[0])
	s.succeed(err)
}

// commit applies a command that names the writer's last blob, and lets the writer pass that blob.
func (s *site) commit(c fsm.Body) {
	s.Helper()
	s.asWriter(c, s.written)
	s.asWriter(volume.Touch{}, s.written+1)
}

func (s *site) file() cluster.Ino {
	file, _ := s.view().Lookup(cluster.RootIno, "f")
	return file.Ino
}

// slotSize is the distance between the blobs in the file.
const slotSize = 1 << 20

// record commits a new blob at a slot of the file, and puts it on those members of the set that exist.
func (s *site) record(set volume.ReplicaSet, slot uint32) sample {
	s.Helper()
	b := s.newSample()
	s.spread(b, set)
	s.commit(volume.CommitExtents{
		Ino: s.file(), Blobs: []volume.NewBlob{{ID: b.ID, Set: set.ID, Epoch: set.Epoch, Len: b.Len, CRC: b.CRC}},
		Extents: []volume.NewExtent{{Off: uint64(slot) * slotSize, Len: b.Len, Blob: b.ID}},
	})
	return b
}

// add appends n new blobs to the file.
func (s *site) add(set volume.ReplicaSet, n int) (list []sample) {
	s.Helper()
	for range n {
		list = append(list, s.record(set, s.written+1))
	}
	return list
}

// free overwrites blobs with new blobs in a set.
func (s *site) free(into volume.ReplicaSet, list ...sample) {
	for _, b := range list {
		s.record(into, b.ID.Counter())
	}
}

// recode gives a blob a new form in a set, and returns that form.
func (s *site) recode(b sample, set volume.ReplicaSet) sample {
	s.Helper()
	form := b
	form.ID = s.newSample().ID
	s.spread(form, set)
	s.commit(volume.Recode{Blob: b.ID, From: b.ID, To: volume.NewBlob{ID: form.ID, Set: set.ID, Epoch: set.Epoch, Len: b.Len, CRC: b.CRC}})
	return form
}

func (s *site) spread(b sample, set volume.ReplicaSet) {
	s.Helper()
	for i, id := range set.Members {
		var shard uint8
		if !set.Code.IsZero() {
			shard = uint8(i + 1)
		}
		if s.node(id) != nil {
			s.put(id, b.key(shard), set, s.shard(b, shard))
		}
	}
}

func (s *site) put(id cluster.StoreID, key cluster.BlobKey, set volume.ReplicaSet, data []byte) {
	s.Helper()
	s.succeed(s.node(id).store.Put(s.Context(), key, segment.Meta{Set: set.ID, Epoch: set.Epoch}, sumsOf(data), data))
}

func (s *site) remove(id cluster.StoreID, key cluster.BlobKey) {
	s.Helper()
	s.succeed(s.node(id).store.Delete(s.Context(), []cluster.BlobKey{key}))
}

// damage changes a byte of some contents on a store's disk. The store's index does not show that.
func (s *site) damage(id cluster.StoreID, data []byte) {
	s.Helper()
	if !s.damageBelow(s.node(id).fs, "/disk", data[:64]) {
		s.Fatalf("store %d lacks the contents", id)
	}
}

func (s *site) damageBelow(fs pebblevfs.FS, path string, data []byte) (found bool) {
	info, err := fs.Stat(path)
	s.succeed(err)
	if info.IsDir() {
		names, err := fs.List(path)
		s.succeed(err)
		return slices.ContainsFunc(names, func(name string) bool { return s.damageBelow(fs, fs.PathJoin(path, name), data) })
	}
	f, err := fs.OpenReadWrite(path, pebblevfs.WriteCategoryUnspecified)
	s.succeed(err)
	defer f.Close()
	contents, err := io.ReadAll(f)
	s.succeed(err)
	at := bytes.Index(contents, data)
	if at >= 0 {
		_, err = f.WriteAt([]byte{^data[0]}, int64(at))
		s.succeed(err)
	}
	return at >= 0
}

// holds reports whether a store delivers exactly some contents for a key.
func (s *site) holds(id cluster.StoreID, key cluster.BlobKey, data []byte) bool {
	addr, _ := s.Addr(id)
	got := make([]byte, len(data))
	return s.blobs.Client.GetInto(s.Context(), addr, id, key, 0, got) == nil && bytes.Equal(got, data)
}

// stored returns the blobs of which a store has a copy or shard.
func (s *site) stored(id cluster.StoreID) (ids []cluster.BlobID) {
	infos, err := s.node(id).store.List(testGroup, cluster.BlobKey{}, 1000)
	s.succeed(err)
	for _, x := range infos {
		ids = append(ids, x.Key.Blob)
	}
	return ids
}

func idsOf(list ...sample) (ids []cluster.BlobID) {
	for _, b := range list {
		ids = append(ids, b.ID)
	}
	return ids
}

func (s *site) copiesSet(members ...cluster.StoreID) volume.ReplicaSet {
	return s.set(volume.ReplicaSet{Members: members, Copies: uint8(len(members))})
}

func (s *site) codedSet(members ...cluster.StoreID) volume.ReplicaSet {
	return s.set(volume.ReplicaSet{Members: members, Copies: uint8(len(members)), Code: testCode})
}

// freeze makes a set read-only, as a move does first.
func (s *site) freeze(set volume.ReplicaSet) volume.ReplicaSet {
	set.State = volume.ReadOnly
	return s.set(set)
}

// move gives a set other members. It copies nothing.
func (s *site) move(set volume.ReplicaSet, members ...cluster.StoreID) volume.ReplicaSet {
	set = s.freeze(set)
	set.Members, set.State = members, volume.Writable
	return s.set(set)
}

func (s *site) ledger() Ledger {
	return Ledger{
		Group: testGroup, View: s.view, Reader: s.placement,
		Commit: func(_ context.Context, c fsm.Body) error {
			s.do(c)
			return nil
		},
	}
}

func (s *site) judge(fate repair.Fate, set volume.ReplicaSet, list ...sample) {
	s.Helper()
	var verdicts []repair.Verdict
	for _, b := range list {
		verdicts = append(verdicts, repair.Verdict{Blob: b.ID, Set: set.ID, Epoch: set.Epoch, Fate: fate})
	}
	s.succeed(s.ledger().Judge(s.Context(), verdicts))
}

// siteMap locates the stores for reads, which need no replica sets.
type siteMap struct {
	placement.Map
	site *site
}

func (m siteMap) Addr(id cluster.StoreID) (addr string, up bool) { return m.site.Addr(id) }
