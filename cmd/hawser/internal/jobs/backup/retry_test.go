package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// failReads makes the current blobs of a file fail with err, until the result is called.
func (s *site) failReads(ino cluster.Ino, err error) (heal func()) {
	bad, read := map[cluster.BlobID]bool{}, s.ReadBlob
	s.View().Extents(ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		bad[e.Blob] = true
		return true
	})
	s.ReadBlob = func(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error {
		if bad[id] {
			return err
		}
		return read(ctx, id, off, dst)
	}
	return func() { clear(bad) }
}

func (s *site) objects() []string {
	return slices.DeleteFunc(s.store.Keys(), func(key string) bool { return !strings.Contains(key, objectPrefix) })
}

// wantNoGarbage fails if a prune that keeps every backup finds an object to delete.
func (s *site) wantNoGarbage() {
	s.t.Helper()
	before := s.objects()
	must(0, s.maintain(TypePrune, keep(100)))
	chain := fmt.Sprintf("%016x", must(s.repo().newest(s.t.Context(), 0)).Chain)
	if after := s.objects(); !slices.Equal(after, before) || slices.ContainsFunc(after, func(key string) bool { return !strings.Contains(key, chain) }) {
		s.t.Errorf("the backups need only some of %q; prune has left %q", before, after)
	}
}

func TestRetryFreesUnsavedUploads(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.file("f", 5000)
	s.request(Now)
	s.store.SetFault(func(r objtest.Request) error {
		return map[objstore.Op]error{objstore.OpPut: objtest.ErrLostReply}[r.Op]
	})
	for n := range uint32(5) {
		wantError(t, s.attempt(t.Context(), TypeBackup), "reply was lost")
		if st := s.status(TypeBackup); len(s.objects()) > 3 || st.Failures != n+1 {
			t.Fatalf("attempt %d: %d objects and %d failures", n+1, len(s.objects()), st.Failures)
		}
	}
	s.store.SetFault(nil)
	s.finish(TypeBackup)
	s.wantNoGarbage()
	s.restored(0).wantTree(s.tree())
}

func TestRetryReusesWhatPrecedesAnUnavailableFile(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.tuning.batch = 1
	s.file("good", 100<<10)
	heal := s.failReads(s.file("away", 5000), cluster.EAGAIN)
	s.request(Now)
	for range patience {
		wantError(t, s.attempt(t.Context(), TypeBackup), "read inode 3")
	}
	if sent := s.store.BytesPut(); sent < 100<<10 || sent > 110<<10 {
		t.Errorf("the attempts sent %d bytes, want the good file once", sent)
	}
	for range 2 { // the next backup does not wait for it again
		if s.finish(TypeBackup); s.status(TypeBackup).State != Incomplete {
			t.Fatalf("got %+v, want an incomplete backup", s.status(TypeBackup))
		}
		s.request(Now)
	}
	heal()
	s.finish(TypeBackup)
	s.restored(0).wantTree(s.tree())
}

func TestAbandonedBackupIsFreed(t *testing.T) {
	for name, giveUp := range map[string]func(*site){
		"snapshot deleted": func(s *site) { s.do(volume.DeleteSnapshot{ID: s.View().Snapshots()[1].ID}) },
		"cancelled": func(s *site) {
			if found, err := s.Stores.Discard(s.t.Context(), s, s.location.Name); found || err != nil {
				s.t.Errorf("discarded the backup of an active job: %v", err)
			}
			must(0, Cancel(s.t.Context(), s, s.status(TypeBackup), false))
			if before := len(s.objects()); !must(s.Stores.Discard(s.t.Context(), s, s.location.Name)) || len(s.objects()) >= before {
				s.t.Error("nothing was discarded")
			}
			s.request(Now)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSource(t)
			s.tuning.batch = 1
			s.file("old", 5000)
			first, kept := s.backUp(), s.objects()
			s.file("a", 5000)
			s.file("b", 5000)
			s.request(Now)
			s.runUntil(TypeBackup, after(8))
			abandoned := slices.DeleteFunc(s.objects(), func(key string) bool { return slices.Contains(kept, key) })
			giveUp(s)
			s.finish(TypeBackup)
			if now := s.objects(); len(abandoned) == 0 || slices.ContainsFunc(now, func(key string) bool { return slices.Contains(abandoned, key) }) {
				t.Errorf("some of %q are left in %q", abandoned, now)
			}
			s.restored(1).wantTree(first)
			s.restored(2).wantTree(s.tree())
		})
	}
}

// The old leader stalls in each request while it frees a backup. The new one then reuses its chain and number.
func TestDeposedLeaderFreesNothingOfALaterBackup(t *testing.T) {
	testtier.FullOnly(t)
	for _, restart := range []bool{false, true} {
		for n, stalled := int32(1), true; stalled && n < 16; n++ {
			s := newSource(t)
			s.backUp()
			s.tuning.batch = 1
			s.file("a", 5000)
			s.file("b", 5000)
			s.request(Now)
			if s.runUntil(TypeBackup, after(8)); restart {
				s.do(volume.DeleteSnapshot{ID: 2})
			}
			var count atomic.Int32
			s.store.SetFault(func(objtest.Request) error {
				if count.Add(1) == n {
					s.finish(TypeBackup)
				}
				return nil
			})
			_ = s.attempt(t.Context(), TypeBackup) // it is deposed
			stalled = count.Load() >= n
			s.restored(2).wantTree(s.tree())
		}
	}
}

func TestUnreadableFileMakesTheBackupIncomplete(t *testing.T) {
	s := newSource(t)
	dir := s.make(volume.Create{Dir: root, Name: "d", Type: cluster.TypeDirectory})
	bad := s.file("bad", 9000)
	s.do(volume.Rename{FromDir: root, FromName: "bad", ToDir: dir, ToName: "bad"})
	complete := s.backUp()
	follower := s.mirror(Options{Follow: true})
	s.do(s.write(bad, 0, blockSize))
	good := s.file("good", 100<<10)
	heal := s.failReads(bad, cluster.EIO)
	must(s.Stores.Create(t.Context(), s, s.location, Now, func(o *Options) { o.Keep = 1 }))
	s.finish(TypeBackup)
	s.backUp()
	st := s.status(TypeBackup)
	if st.State != Incomplete || st.Last.Number != 3 || st.Gaps().Files != 1 || st.Gaps().Bytes != 9000 || !strings.Contains(st.GapProblem(), `"d/bad"`) || st.Last.Sent > 10<<10 {
		t.Fatalf("got %+v, %+v: %s", st, st.Last, st.GapProblem())
	}
	manifest, _ := s.store.Get(s.location.Path + must(s.repo().newest(t.Context(), 0)).key())
	if bytes.HasPrefix(manifest, []byte(magic)) {
		t.Error("an older release would take the backup for a complete one")
	}
	if must(0, s.maintain(TypeVerify, Options{})); s.status(TypeVerify).Backups != 3 || s.status(TypeVerify).Incomplete != 2 {
		t.Errorf("got %+v, want three verified backups, two of them incomplete", s.status(TypeVerify))
	}
	s.restored(1).wantTree(complete) // the retention keeps the last copy of the file
	d := s.restored(0)
	if st := d.status(TypeRestore); st.State != Incomplete || len(d.blockSums(bad)) > 0 || fmt.Sprint(d.blockSums(good)) != fmt.Sprint(s.blockSums(good)) {
		t.Errorf("got %+v, want the good file, and neither version of the bad chunk", st)
	}
	if follower.followTo(3); new(follower.status(TypeRestore)).GapProblem() == "" {
		t.Error("the follower does not report its missing data")
	}

	heal()
	want := s.backUp()
	if st := s.status(TypeBackup); st.State != Done || st.Gaps() != nil || len(must(s.repo().list(t.Context(), 0))) != 1 {
		t.Errorf("got %+v, want one complete backup", st)
	}
	s.restored(0).wantTree(want)
	follower.followTo(4)
	follower.wantTree(want)
}

// Files fail and recover at random while jobs are killed. Every complete backup must be exact.
func TestRandomUnreadableFiles(t *testing.T) {
	s := newSource(t)
	s.tuning.batch = 1
	s.populate()
	var round atomic.Uint32
	s.ReadBlob = func(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error {
		if n := round.Load(); n%3 != 2 && (id.Counter()+n)%3 > 0 {
			return cluster.EIO
		}
		return s.readBlob(ctx, id, off, dst)
	}
	incomplete := 0
	for n := range uint32(9) {
		round.Store(n)
		s.mutate(10)
		s.request(Now)
		for s.runUntil(TypeBackup, after(4+s.rng.IntN(10))) {
		}
		if st := s.status(TypeBackup); st.Gaps() == nil {
			s.restored(0).wantTree(s.tree())
		} else if incomplete++; n%3 == 2 {
			t.Fatalf("round %d: %v", n, st.Gaps())
		}
	}
	if incomplete == 0 {
		t.Error("no backup was incomplete")
	}
}

// damagePacks deletes the packs of some files in the newest backup, and returns their keys.
func (s *site) damagePacks(files ...cluster.Ino) (keys []string) {
	m := must(s.repo().find(s.t.Context(), 0))
	for r, err := range s.repo().files(s.t.Context(), m, 0) {
		if must(0, err); r.Kind == volume.UpdateData && slices.Contains(files, r.Ino) {
			keys = append(keys, s.location.Path+r.pieces[0].pack.key(m.Chain))
			must(0, s.store.Delete(s.t.Context(), keys[len(keys)-1]))
		}
	}
	return keys
}

func TestDamagedObjectDoesNotStopTheOthers(t *testing.T) {
	s := newSource(t)
	s.tuning.batch = 1
	a, good, c := s.file("a", 5000), s.file("good", 5000), s.file("c", 5000)
	s.backUp()
	keys := s.damagePacks(a, c)
	err := s.maintain(TypeVerify, Options{})
	wantError(t, err, keys[0])
	wantError(t, err, keys[1])

	d := s.mirror(Options{})
	wantError(t, d.attempt(t.Context(), TypeRestore), "--partial")
	must(d.repo().Restore(t.Context(), d, Options{Partial: true}, nil))
	d.finish(TypeRestore)
	st := d.status(TypeRestore)
	if d.tree(); st.State != Incomplete || st.Gaps().Files != 2 || st.Gaps().First[1].Path != "c" || fmt.Sprint(d.blockSums(good)) != fmt.Sprint(s.blockSums(good)) {
		t.Errorf("got %+v, %v, want the good file and two gaps", st, st.Gaps())
	}
}

func TestVanishedDestinationIsNotDamage(t *testing.T) {
	s := newSource(t)
	s.file("f", 5000)
	s.backUp()
	var gone atomic.Bool
	s.store.SetFault(func(r objtest.Request) error {
		if strings.Contains(r.Key, objectPrefix) {
			gone.Store(true)
		}
		return map[bool]error{true: objstore.ErrNotFound}[gone.Load()]
	})
	if err := s.maintain(TypeVerify, Options{}); err == nil || s.status(TypeVerify).State != Retrying {
		t.Errorf("got %v, %+v, want a retry", err, s.status(TypeVerify))
	}
	s.store.SetFault(nil)
	s.finish(TypeVerify)
}

func TestFailingFollowerStagesNothingTwice(t *testing.T) {
	s := newSource(t)
	s.tuning.batch = 1
	s.backUp()
	d := s.mirror(Options{Follow: true})
	d.followTo(1)
	d.tuning.checkpoint = defaultTuning.checkpoint << 10
	s.file("good", 100<<10)
	bad := s.file("bad", 5000)
	s.backUp()
	s.damagePacks(bad)
	for range 3 {
		wantError(t, d.attempt(t.Context(), TypeRestore), "missing")
	}
	if n := len(d.blobs) - 1; n != 1 {
		t.Errorf("three attempts stored %d blobs, want 1", n)
	}
}

func TestLockedObjectDoesNotStopPrune(t *testing.T) {
	s := newSource(t)
	s.tuning.batch, s.tuning.candidates = 1, 2
	s.file("f", 5000)
	s.backUp()
	old := s.objects()
	s.request(NowFull)
	s.finish(TypeBackup)
	s.store.SetFault(func(r objtest.Request) error { return map[string]error{old[0]: objstore.ErrDenied}[r.Key] })
	err := s.maintain(TypePrune, keep(1))
	if left := slices.DeleteFunc(s.objects(), func(key string) bool { return !slices.Contains(old, key) }); !errors.Is(err, objstore.ErrDenied) || len(left) != 1 {
		t.Errorf("got %v and the old objects %q, want a refusal and one", err, left)
	}
}

func TestPruneDoesNotRunAfterAnUndelete(t *testing.T) {
	s := newSource(t)
	s.backUp()
	s.backUp()
	must(s.repo().Maintain(t.Context(), s, TypePrune, keep(1)))
	s.since = 1
	s.runUntil(TypePrune, func(b fsm.Body) bool { return b.Kind() == volume.KindDeleteJob })
	if n := len(must(s.repo().list(t.Context(), 0))); n != 2 || len(s.View().Jobs(TypePrune)) > 0 {
		t.Errorf("%d backups are left, want 2 and no prune job", n)
	}
	if must(0, s.maintain(TypePrune, keep(1))); s.status(TypePrune).Backups != 1 {
		t.Errorf("a new prune: %+v", s.status(TypePrune))
	}
}
