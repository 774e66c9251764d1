package vfs_test

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

const gapWrite = 1 << 20

// gapNodes returns two front-ends of one volume that wait for gaps.
func gapNodes(t *testing.T, class cluster.Class) (a, b *env) {
	a = newEnv(t, class, func(c *vfs.Config) { c.GapWait = time.Second })
	b = open(t, a.group, a.blobs, func(c *vfs.Config) { c.Node, c.GapWait = "other", time.Second })
	t.Cleanup(b.stop)
	return a, b
}

// firstByte reads the first byte of a file, and returns how long that took on the fake clock.
func (e *env) firstByte(f vfs.File) (byte, time.Duration) {
	e.Helper()
	began := time.Now()
	d, err := e.Read(req(), f, 0, 1)
	e.wantErrno(err, cluster.OK)
	defer d.Release()
	return d.Bufs[0][0], time.Since(began)
}

// TestReadAwaitsGap reads a file whose second WRITE has overtaken the first, which another node has. The read must return the data.
func TestReadAwaitsGap(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		bubble.Run(t, name, func(t *testing.T) {
			a, b := gapNodes(t, class)
			f := a.create("f")
			a.write(f, gapWrite, []byte("x"))
			var late sync.WaitGroup
			defer late.Wait()
			late.Go(func() {
				time.Sleep(100 * time.Millisecond)
				b.write(f, 0, bytes.Repeat([]byte("x"), gapWrite))
			})
			if got, took := a.firstByte(f); got != 'x' || took >= time.Second {
				t.Errorf("read %q after %v", got, took)
			}
		})
	}
}

// TestSparseFilesWaitOnce reads holes that nobody fills. Only a hole that looks like a gap may delay a read, and only once a minute.
func TestSparseFilesWaitOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, _ := gapNodes(t, strict)
		for _, c := range []struct {
			name      string
			off, size uint64
			age, want time.Duration
		}{
			{name: "small", off: 4096},
			{name: "huge", off: 1 << 30},
			{name: "truncated", off: gapWrite, size: 2 * gapWrite},
			{name: "old", off: gapWrite, age: 2 * time.Second},
			{name: "first", off: gapWrite, want: time.Second},
			{name: "second", off: gapWrite},
			{name: "very old", off: gapWrite, age: 61 * time.Second},
			{name: "third", off: gapWrite, want: time.Second},
		} {
			f := e.create(c.name)
			_, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize, Size: c.size}, true)
			e.wantErrno(err, cluster.OK)
			e.write(f, c.off, []byte("x"))
			time.Sleep(c.age)
			if got, took := e.firstByte(f); got != 0 || took != c.want {
				t.Errorf("%s: read %q after %v, want a zero after %v", c.name, got, took, c.want)
			}
		}
	})
}

// TestOnlyFollowersWait reads a hole of a file that has just been written in place. Only a client that
// does not write the file may wait, and only while the file grows.
func TestOnlyFollowersWait(t *testing.T) {
	const reader = 5
	for name, c := range map[string]struct {
		open   uint8         // the access of the reader's open; 0: it has none
		writer uint64        // the client that writes through the reader's node
		age    time.Duration // since the file has grown
		want   time.Duration
	}{
		"a follower":             {writer: 6, want: time.Second},
		"a follower with open":   {open: volume.ShareRead, writer: 6, want: time.Second},
		"an open for writing":    {open: volume.ShareRead | volume.ShareWrite, writer: 6},
		"a writer without opens": {writer: reader},
		"an old size":            {writer: 6, age: time.Minute},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			a, b := gapNodes(t, strict)
			f := a.create("f")
			b.write(f, 8*gapWrite, []byte("x"))
			time.Sleep(c.age)
			if c.open != 0 {
				b.wantErrno(b.PutState(req(), f, vfs.State{Kind: vfs.StateOpen, Client: reader, Access: c.open}), cluster.OK)
			}
			r := req()
			r.SetClient(c.writer)
			_, err := a.Write(r, f, gapWrite, []byte("x"))
			a.wantErrno(err, cluster.OK)

			r, began := req(), time.Now()
			r.SetClient(reader)
			d, err := a.Read(r, f, 0, 1)
			a.wantErrno(err, cluster.OK)
			d.Release()
			if took := time.Since(began); took != c.want {
				t.Errorf("the read took %v, want %v", took, c.want)
			}
		})
	}
}

// TestQuotaLeavesNoHole writes four full WRITEs and a short one, in several orders, into a quota with room for two and a half.
// The file must end after the first two. The writes may take turns between two nodes, as with pNFS.
func TestQuotaLeavesNoHole(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		for _, twoNodes := range []bool{false, true} {
			for _, order := range [][]uint64{{0, 1, 2, 3, 4}, {4, 3, 2, 1, 0}, {1, 2, 4, 0, 3}} {
				bubble.Run(t, fmt.Sprint(name, twoNodes, order), func(t *testing.T) { writeIntoQuota(t, class, twoNodes, order) })
			}
		}
	}
}

func writeIntoQuota(t *testing.T, class cluster.Class, twoNodes bool, order []uint64) {
	a, b := gapNodes(t, class)
	f := a.create("f")
	a.limitVolume(5 * gapWrite / 2)
	var writes sync.WaitGroup
	for _, i := range order {
		node, size := a, gapWrite
		if twoNodes && i%2 == 1 {
			node = b
		}
		if i == 4 {
			size = 1000
		}
		writes.Go(func() {
			_, err := node.Write(req(), f, i*gapWrite, make([]byte, size))
			if errors.Is(err, cluster.EDQUOT) != (i >= 2) {
				t.Errorf("write %d returns %v", i, err)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	writes.Wait()
	_, err := a.Commit(req(), f)
	a.wantErrno(err, cluster.OK)
	if got, _ := a.view().Inode(f.Ino); got.Size != 2*gapWrite || got.Used != got.Size {
		t.Errorf("the file has %d of %d bytes, want all of %d", got.Used, got.Size, 2*gapWrite)
	}
}

// TestQuotaAwaitsSlowWrites lets a file's short last WRITE overtake the others, which another node then commits at intervals
// of four seconds, as a busy node does. The last WRITE must be refused, because the quota has no room for the hole before it.
func TestQuotaAwaitsSlowWrites(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		bubble.Run(t, name, func(t *testing.T) {
			a, b := gapNodes(t, class)
			f := a.create("f")
			a.limitVolume(5 * gapWrite / 2)
			var slow sync.WaitGroup
			defer slow.Wait()
			slow.Go(func() {
				for i := range uint64(2) {
					time.Sleep(4 * time.Second)
					b.write(f, i*gapWrite, make([]byte, gapWrite))
				}
			})
			if _, err := a.Write(req(), f, 4*gapWrite, []byte("x")); !errors.Is(err, cluster.EDQUOT) {
				t.Errorf("the last write returns %v, want EDQUOT", err)
			}
		})
	}
}

// TestSparseFileExceedsQuota checks that a file can still be longer than its quota, and that its writer waits only once.
func TestSparseFileExceedsQuota(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, _ := gapNodes(t, strict)
		f := e.create("f")
		e.limitVolume(2 * gapWrite)
		began := time.Now()
		for i := range uint64(5) {
			e.write(f, 4*i*gapWrite, []byte("x"))
		}
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("the writes took %v on the fake clock", took)
		}
	})
}
