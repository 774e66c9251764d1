package vfs_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

const quotaBlock = 128 << 10

// limitVolume sets the volume's quota, and waits for the front-end to count its files.
func (e *env) limitVolume(bytes uint64) {
	target := volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(cluster.RootIno)}
	e.group.do(e, volume.SetQuota{Target: target, Limits: volume.Limits{Hard: volume.Usage{Bytes: bytes}}})
	e.eventually("the count", func() bool { return e.view().Uncounted() == 0 })
}

func (e *env) writeBlock(f vfs.File, i uint64) error {
	_, err := e.Write(req(), f, i*quotaBlock, make([]byte, quotaBlock))
	return err
}

func (e *env) wantErrno(err error, want cluster.Errno) {
	e.Helper()
	if !errors.Is(err, want.Err()) {
		e.Fatalf("got %v, want %v", err, want)
	}
}

func TestQuotaRefusesWrite(t *testing.T) {
	for _, class := range []cluster.Class{strict, relaxed} {
		e := newEnv(t, class, nil)
		f, g := e.create("f"), e.create("g")
		e.limitVolume(2 * quotaBlock)
		before := e.write(f, 0, make([]byte, quotaBlock))
		e.wantErrno(e.writeBlock(g, 0), cluster.OK)
		e.wantErrno(e.writeBlock(g, 1), cluster.EDQUOT)
		e.wantErrno(e.writeBlock(g, 0), cluster.OK)
		if after, err := e.Commit(req(), f); err != nil || after != before {
			t.Errorf("commit: got %x, %v; want %x", after, err, before)
		}
		_, err := e.Remove(req(), e.root(), "g")
		e.wantErrno(err, cluster.OK)
		if st, err := e.Statfs(req(), f); err != nil || st.TotalBytes != 2*quotaBlock || st.AvailBytes != quotaBlock {
			t.Errorf("statfs: got %+v, %v; want one of two blocks available", st, err)
		}
	}
}

func TestRefusalNamesItsQuota(t *testing.T) {
	for name, exceed := range map[string]func(*env, vfs.File) error{
		"write": func(e *env, f vfs.File) error { return e.writeBlock(f, 0) },
		"create": func(e *env, _ vfs.File) error {
			_, err := e.Create(req(), e.root(), "g", vfs.CreateArgs{Type: cluster.TypeRegular, How: vfs.Guarded})
			return err
		},
		"conditional clone": func(e *env, f vfs.File) error {
			j, err := e.Job(t.Context(), f.Volume)
			e.wantErrno(err, cluster.OK)
			src, _ := e.view().Lookup(cluster.RootIno, "source")
			a, _ := e.view().Inode(f.Ino)
			_, err = j.Propose(t.Context(), volume.IfUnchanged{Ino: f.Ino, Change: a.Change, Command: volume.Clone{Src: src.Ino, Dst: f.Ino}}, nil)
			return err
		},
	} {
		var mu sync.Mutex
		var log bytes.Buffer
		e := newEnv(t, strict, func(c *vfs.Config) { c.Logger = slog.New(slog.NewTextHandler(lockedWriter{&mu, &log}, nil)) })
		f := e.create("f")
		e.write(e.create("source"), 0, []byte("x"))
		target := volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(cluster.RootIno)}
		e.group.do(e, volume.SetQuota{Target: target, Limits: volume.Limits{Hard: volume.Usage{Bytes: 1, Inodes: 3}}})
		e.eventually("the count", func() bool { return e.view().Uncounted() == 0 })
		e.wantErrno(exceed(e, f), cluster.EDQUOT)
		mu.Lock()
		if got := log.String(); !strings.Contains(got, " path=/") || !strings.Contains(got, "hard_files=3") {
			t.Errorf("%s: got %s", name, got)
		}
		mu.Unlock()
	}
}

func TestReserveTakesCapacity(t *testing.T) {
	disks := &space{class: strict, total: 1 << 30, free: 1 << 30, avail: 4 * quotaBlock}
	e := newEnv(t, strict, func(c *vfs.Config) { c.Space = disks })
	f, g := e.create("f"), e.create("g")
	e.wantErrno(e.Reserve(req(), f, 0, 4*quotaBlock+1), cluster.ENOSPC)
	for range 2 {
		e.wantErrno(e.Reserve(req(), f, 0, 4*quotaBlock), cluster.OK)
	}
	e.wantErrno(e.Reserve(req(), g, 0, 1), cluster.ENOSPC)
	e.wantErrno(e.writeBlock(g, 9), cluster.ENOSPC)
	e.wantErrno(e.Deallocate(req(), f, 0, quotaBlock), cluster.OK)
	e.wantErrno(e.writeBlock(g, 9), cluster.OK)
	disks.full.Store(true)
	e.wantErrno(e.writeBlock(f, 3), cluster.OK)
	e.wantErrno(e.writeBlock(f, 4), cluster.ENOSPC)
	if a, err := e.Getattr(req(), f); err != nil || a.Used != 3*quotaBlock {
		t.Errorf("got %d bytes, %v; want three blocks", a.Used, err)
	}
}

func TestStatfsSoftLimit(t *testing.T) {
	e := newEnv(t, strict, nil)
	f := e.create("f")
	e.limitVolume(9 * quotaBlock)
	e.group.do(e, volume.SetQuota{
		Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(cluster.RootIno)},
		Limits: volume.Limits{Hard: volume.Usage{Bytes: 9 * quotaBlock}, Soft: volume.Usage{Bytes: 2 * quotaBlock}},
	})
	for i, want := range []uint64{quotaBlock, 0, 0} {
		e.wantErrno(e.writeBlock(f, uint64(i)), cluster.OK)
		if st, err := e.Statfs(req(), f); err != nil || st.AvailBytes-st.OverSoftBytes != want {
			t.Errorf("after block %d: got %+v, %v; want %d bytes below the soft limit", i, st, err, want)
		}
	}
}

// TestGraceEnds checks that a write is refused once the
// front-end's time is past the grace period of a default quota.
func TestGraceEnds(t *testing.T) {
	for _, class := range []cluster.Class{strict, relaxed} {
		var ahead atomic.Int64
		var mu sync.Mutex
		var log bytes.Buffer
		e := newEnv(t, class, func(c *vfs.Config) {
			c.Now = func() cluster.Time { return now() + cluster.Time(ahead.Load()) }
			c.Logger = slog.New(slog.NewTextHandler(lockedWriter{&mu, &log}, nil))
		})
		f := e.create("f")
		e.group.do(e, volume.SetAttr{Ino: f.Ino, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}})
		limits := volume.Limits{Soft: volume.Usage{Bytes: 1}}
		e.group.do(e, volume.SwapDefaultQuota{Owners: volume.QuotaUser, New: volume.DefaultQuota{Limits: limits, Grace: time.Hour}})
		e.eventually("the count", func() bool { return e.view().Uncounted() == 0 })
		before := e.write(f, 0, make([]byte, quotaBlock))
		q, err := e.OwnerQuota(req(), f, 7, false)
		if left := q.Until(q.GraceEnds.Bytes); err != nil || !q.Set || left <= 0 || left > time.Hour {
			t.Errorf("got %+v, %v; want a grace period of up to an hour", q, err)
		}
		ahead.Store(int64(time.Hour))
		e.wantErrno(e.writeBlock(f, 1), cluster.EDQUOT)
		e.wantErrno(e.writeBlock(f, 0), cluster.OK)
		if after, err := e.Commit(req(), f); err != nil || after != before {
			t.Errorf("commit: got %x, %v; want %x", after, err, before)
		}
		mu.Lock()
		if got := log.String(); !strings.Contains(got, "longer than the grace period") || !strings.Contains(got, "user=7") {
			t.Errorf("the log has %s", got)
		}
		mu.Unlock()
	}
}
