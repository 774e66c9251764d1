package blobcache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const size = 3<<20 + 12345

func content(k Key) []byte {
	p := make([]byte, size)
	for i := range p {
		p[i] = byte(i>>16) ^ byte(i) ^ byte(k.Blob)
	}
	return p
}

func inline(f func()) { f() }

func read(c *Cache, k Key, off, n uint32, wide bool, load Load) ([]byte, error) {
	parts := c.Acquire(nil, k, size, off, n, wide, load, inline)
	var got []byte
	var err error
	for i := range parts {
		b, e := parts[i].Wait(context.Background())
		if e != nil {
			err = e
		}
		got = append(got, b...)
	}
	for i := range parts {
		parts[i].Ref().Release()
	}
	return got, err
}

func TestReads(t *testing.T) {
	const blobs = 3
	var want [blobs][]byte
	for i := range want {
		want[i] = content(Key{Group: 1, Blob: cluster.BlobID(i + 1)})
	}
	for _, limit := range []int64{0, 4 << 20, 64 << 20} {
		c := New(limit, nil)
		var wg sync.WaitGroup
		for w := range 4 {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(w), 1))
				for range 200 {
					i := rng.IntN(blobs)
					off := rng.Uint32N(size)
					n := 1 + rng.Uint32N(min(size-off, 1<<20))
					got, err := read(c, Key{1, cluster.BlobID(i + 1)}, off, n, rng.IntN(2) == 0,
						func(_ context.Context, dst []byte, at uint32) error {
							copy(dst, want[i][at:])
							return nil
						})
					if err != nil || !bytes.Equal(got, want[i][off:off+n]) {
						t.Errorf("limit %d: read of [%d, +%d) is wrong: %v", limit, off, n, err)
						return
					}
				}
			})
		}
		wg.Wait()
		if u, _ := c.Usage(); u.Bytes > limit {
			t.Errorf("%d bytes kept of %d", u.Bytes, limit)
		}
	}
}

// TestOneLoad: readers of the same bytes share one load, and an error is not kept.
func TestOneLoad(t *testing.T) {
	c := New(16<<20, nil)
	k := Key{1, 9}
	var loads atomic.Int32
	gate := make(chan struct{})
	fail := true
	load := func(context.Context, []byte, uint32) error {
		loads.Add(1)
		<-gate
		if fail {
			return errors.New("no")
		}
		return nil
	}
	for want := int32(1); want <= 2; want++ {
		var wg sync.WaitGroup
		for range 8 {
			parts := c.Acquire(nil, k, size, 100, 1000, false, load, func(f func()) { wg.Go(f) })
			wg.Go(func() {
				_, err := parts[0].Wait(context.Background())
				if (err != nil) != fail {
					t.Errorf("load %d: %v", want, err)
				}
				parts[0].Ref().Release()
			})
		}
		gate <- struct{}{}
		wg.Wait()
		if n := loads.Load(); n != want {
			t.Fatalf("%d loads, want %d", n, want)
		}
		fail = false
	}
}

// TestLoadPanics recovers from a panic in a load, as the RPC server does. A reader that waits for the
// frame must get an error, and the next one must load the frame again.
func TestLoadPanics(t *testing.T) {
	c, k := New(4<<20, nil), Key{Group: 1, Blob: 1}
	var fill func()
	broken := func(context.Context, []byte, uint32) error { panic("a bug") }
	waiting := c.Acquire(nil, k, size, 0, Block, false, broken, func(f func()) { fill = f })[0]
	func() {
		defer func() { _ = recover() }()
		fill()
	}()
	if !waiting.Ready() {
		t.Fatal("the frame is still being loaded")
	}
	if _, err := waiting.Wait(t.Context()); !errors.Is(err, cluster.EINTERNAL) {
		t.Errorf("the waiting reader got %v, want EINTERNAL", err)
	}
	waiting.Ref().Release()
	want := content(k)[:Block]
	got, err := read(c, k, 0, Block, false, func(_ context.Context, dst []byte, _ uint32) error { copy(dst, want); return nil })
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("the next reader got %v, or wrong bytes", err)
	}
}

// The frames of blobs that were made one after the other, as those of a large
// file are, spread over all shards: else the cache holds less than its limit.
func TestShardsAreEven(t *testing.T) {
	c := New(shards*shardSize, nil)
	for _, frames := range []uint32{1, 4} {
		const mean = 64
		count := map[*shard]int{}
		for i := range shards * mean / frames {
			for f := range frames {
				count[c.shard(Key{Group: 2, Blob: cluster.BlobID(3<<32 + uint64(i) + 100)}, f*Frame)]++
			}
		}
		for s, n := range count {
			if n < mean/2 || n > mean*3/2 {
				t.Errorf("%d frames a blob: shard %p has %d frames, the mean is %d", frames, s, n, mean)
			}
		}
		if len(count) != shards {
			t.Errorf("%d frames a blob: %d shards of %d are used", frames, len(count), shards)
		}
	}
}

// TestResize shrinks a cache that is full of pinned frames, and enlarges it again.
func TestResize(t *testing.T) {
	c := New(8<<20, nil)
	pin := func(blobs cluster.BlobID) Usage {
		for blob := range blobs {
			if err := c.Warm(t.Context(), Key{Group: 1, Blob: blob}, 0, Frame, Keep{PinUntil: time.Now().Add(time.Hour)}, func(context.Context, []byte, uint32) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
		u, _ := c.Usage()
		return u
	}
	pin(6)
	c.Resize(3 << 20)
	if u := pin(0); u.Limit != 3<<20 || u.Bytes > u.Limit || u.Pinned < 2*Frame {
		t.Errorf("after shrinking: %+v", u)
	}
	c.Resize(16 << 20)
	if u := pin(12); u.Pinned < 12*Frame {
		t.Errorf("after growing: %+v", u)
	}
}

// TestDropSparesBuffersInUse drops a blob while a reader holds one frame and a hung disk holds another.
// Another blob then takes the free buffers, and must get neither of those.
func TestDropSparesBuffersInUse(t *testing.T) {
	c, k := New(256<<20, nil), Key{1, 1}
	want := content(k)
	load := func(_ context.Context, dst []byte, off uint32) error {
		copy(dst, want[off:])
		return nil
	}
	holding, resume := make(chan struct{}), make(chan struct{})
	hung := func(ctx context.Context, dst []byte, off uint32) error {
		close(holding)
		<-resume
		return load(ctx, dst, off)
	}
	var loads sync.WaitGroup
	held := c.Acquire(nil, k, size, 0, Frame, false, load, inline)[0]
	defer held.Ref().Release()
	c.Prefetch(k, size, Frame, Frame, false, hung, func(f func()) { loads.Go(f) })
	<-holding

	c.Drop(k, size)
	if u, _ := c.Usage(); u.Bytes != 0 {
		t.Errorf("%d bytes are cached after the drop", u.Bytes)
	}
	other := Key{1, 2}
	data := content(other)
	c.KeepWritten(other, size, [][]byte{data[:5], data[5 : Frame+7], data[Frame+7:]})
	clear(data)
	close(resume)
	loads.Wait()

	got, err := held.Wait(t.Context())
	if err != nil || !bytes.Equal(got, want[:Frame]) {
		t.Errorf("the reader's frame has changed: %v", err)
	}
	got, err = read(c, other, 0, size, false, noLoad)
	if err != nil || !bytes.Equal(got, content(other)) {
		t.Errorf("the other blob has wrong bytes: %v", err)
	}
}

// TestWriteLeavesReadersFrame offers a written blob of which a reader has already loaded a part.
func TestWriteLeavesReadersFrame(t *testing.T) {
	c, k := New(64<<20, nil), Key{1, 1}
	if err := c.Warm(t.Context(), k, 0, Frame, Keep{PinUntil: time.Now().Add(time.Hour)}, noLoad); err != nil {
		t.Fatal(err)
	}
	c.KeepWritten(k, size, [][]byte{content(k)})
	if u, _ := c.Usage(); u.Pinned < Frame || !c.Contains(k, 0, size) {
		t.Errorf("the pin or a part of the blob is missing: %+v", u)
	}
}

// TestHugePagesLeaveNoAdvice grows a cache. Lasting advice would let the kernel refill memory that the runtime has released.
func TestHugePagesLeaveNoAdvice(t *testing.T) {
	c := New(64<<20, nil)
	dataset{group: 1, files: 32, perBlob: 1, fileSize: Frame}.epoch(c, 0)
	if grown := top.end.Load() != 0; grown != hugePagesOnRequest() {
		t.Errorf("huge pages were requested: %v", grown)
	}
	mappings, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	// Only the latest step counts, because the runtime asks for huge pages for the metadata of a large heap.
	var hasStep bool
	for line := range strings.Lines(string(mappings)) {
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x ", &from, &to); err == nil {
			hasStep = from < top.end.Load() && top.end.Load() <= to
		}
		flags := strings.Fields(line)
		if hasStep && flags[0] == "VmFlags:" && slices.Contains(flags, "hg") {
			t.Errorf("the heap still asks for huge pages: %s", line)
		}
	}
}
