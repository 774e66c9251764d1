package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/pki"
)

// A movingStore gives the place of a blob to another one before the blob is sent
// from there.
type movingStore struct {
	*segment.Store
	sections int
	moves    bool
}

func (m *movingStore) Section(ctx context.Context, key cluster.BlobKey, off, n uint32) (segment.Section, bool) {
	s, ok := m.Store.Section(ctx, key, off, n)
	if ok {
		m.sections++
		if m.moves {
			s.At += 4096
		}
	}
	return s, ok
}

// A fillCounter counts the replies that were received without a copy.
type fillCounter struct {
	Filler
	filled int
}

func (c *fillCounter) CallInto(ctx context.Context, addr string, g cluster.GroupID, head []byte, before int, dst []byte) (Response, bool, error) {
	r, filled, err := c.Filler.CallInto(ctx, addr, g, head, before, dst)
	if filled {
		c.filled++
	}
	return r, filled, err
}

// TestSection: blobs are sent from where they lie. What was something else by then is
// not taken for the blob, nor the blob for damaged.
func TestSection(t *testing.T) {
	var damaged int
	disk, err := segment.Open(t.TempDir(), segment.Options{SegmentSize: 8 << 20, Manual: true, Damaged: func(cluster.BlobKey, error) { damaged++ }})
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	srv, ep := node(t)
	st := &movingStore{Store: disk}
	srv.Add(3, st)
	mine, err := peer.Listen(peer.Config{Self: "client", Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer mine.Close()
	transport := &fillCounter{Filler: overPeer{mine}}
	c, addr := NewClient(transport, NewServer(nil)), ep.Addr().String()
	data := make([]byte, 1<<20)
	for i := range data {
		data[i] = byte(i >> 9)
	}
	if err := put(c, addr, 3, key(1), data); err != nil {
		t.Fatal(err)
	}
	get := func(off, n int) {
		t.Helper()
		b, err := c.Get(bg, addr, 3, key(1), uint32(off), uint32(n))
		if err != nil || !bytes.Equal(b.Bytes, data[off:][:n]) {
			t.Errorf("bytes %d+%d: %v, or others", off, n, err)
		}
		b.Release()
		dst := make([]byte, n)
		if err := c.GetInto(bg, addr, 3, key(1), uint32(off), dst); err != nil || !bytes.Equal(dst, data[off:][:n]) {
			t.Errorf("bytes %d+%d into their place: %v, or others", off, n, err)
		}
	}
	get(0, len(data)) // from the disk, the first time
	if transport.filled != 1 {
		t.Errorf("%d replies were received in place, want 1", transport.filled)
	}
	for _, st.moves = range []bool{false, true} {
		st.sections = 0
		get(0, len(data))
		get(4096, leastSection)
		get(5000, leastSection)
		if st.sections != 6 {
			t.Errorf("moved %v: %d of 6 answers were sent from the file", st.moves, st.sections)
		}
	}
	if damaged > 0 {
		t.Error("a blob that was moved was called damaged")
	}
	// A bit that changes on the disk is noticed by the store as well.
	st.moves = false
	b, ok := disk.Section(bg, key(1), 8192, 1)
	if !ok {
		t.Fatal("no section")
	}
	fd, err := unix.Open(fmt.Sprint("/proc/self/fd/", b.FD), unix.O_WRONLY, 0) // b.FD is read-only
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if _, err := unix.Pwrite(fd, []byte{^data[8192]}, b.At); err != nil {
		t.Fatal(err)
	}
	b.Release()
	if _, err := c.Get(bg, addr, 3, key(1), 0, 1<<20); !errors.Is(err, cluster.ECORRUPT) || damaged != 1 {
		t.Errorf("a damaged copy: %v, noticed %d times", err, damaged)
	}
}

// securePair returns the credentials of the nodes "node" and "client".
func securePair(t *testing.T) map[cluster.NodeID]*pki.Credentials {
	keys := map[cluster.NodeID]*pki.Key{}
	var nodes []cluster.TrustedNode
	for _, id := range []cluster.NodeID{"node", "client"} {
		key, err := pki.LoadOrCreateKey(filepath.Join(t.TempDir(), "key"))
		if err != nil {
			t.Fatal(err)
		}
		keys[id] = key
		nodes = append(nodes, cluster.TrustedNode{ID: id, Key: key.Public()})
	}
	trust, err := pki.NewTrust(cluster.TLSRequired, nodes...)
	if err != nil {
		t.Fatal(err)
	}
	pair := map[cluster.NodeID]*pki.Credentials{}
	for id, key := range keys {
		if pair[id], err = pki.Open(id, key, trust); err != nil {
			t.Fatal(err)
		}
	}
	return pair
}

// A heldStore makes each read wait until the test receives from reading and closes resume.
type heldStore struct {
	movingStore
	reading, resume chan struct{}
}

func (h *heldStore) Read(ctx context.Context, key cluster.BlobKey, off, n uint32) (segment.Blocks, error) {
	h.reading <- struct{}{}
	<-h.resume
	return h.Store.Read(ctx, key, off, n)
}

// TestNoSectionWithTLS reads a large blob over TLS. The handler must read it, and not the connection's
// writer, so that another store answers while the disk hangs.
func TestNoSectionWithTLS(t *testing.T) {
	disk, err := segment.Open(t.TempDir(), segment.Options{SegmentSize: 8 << 20, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	pair := securePair(t)
	srv, ep := node(t, func(c *peer.Config) { c.Security = pair["node"] })
	held := &heldStore{Store: disk, reading: make(chan struct{}), resume: make(chan struct{})}
	srv.Add(3, held)
	mine, err := peer.Listen(peer.Config{Self: "client", Listen: "127.0.0.1:0", Security: pair["client"]})
	if err != nil {
		t.Fatal(err)
	}
	defer mine.Close()
	c, addr := NewClient(OverPeer(mine), NewServer(nil)), ep.Addr().String()
	data := bytes.Repeat([]byte("a large blob"), 50_000)
	for _, id := range []cluster.StoreID{1, 3} {
		if err := put(c, addr, id, key(1), data); err != nil {
			t.Fatal(err)
		}
	}
	get := func(id cluster.StoreID) {
		dst := make([]byte, len(data))
		if err := c.GetInto(bg, addr, id, key(1), 0, dst); err != nil {
			t.Errorf("store %d: %v", id, err)
		} else if !bytes.Equal(dst, data) {
			t.Errorf("store %d has returned other bytes", id)
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		get(3)
	}()
	select {
	case <-held.reading:
	case <-done:
		t.Fatal("the connection's writer has read the blob")
	}
	get(1)
	close(held.resume)
	<-done
}
