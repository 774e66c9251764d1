package backup

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The repository is lost after each command of an update, whose switch takes several.
func TestPromotionYieldsACompleteBackup(t *testing.T) {
	testtier.FullOnly(t)
	s := newSource(t)
	s.tuning.batch = 3 << 20
	s.populate()
	trees := []string{"", s.backUp()}
	var followers []*site
	for range 14 {
		d := s.mirror(Options{Follow: true})
		d.followTo(1)
		followers = append(followers, d)
	}
	s.mutate(40)
	for i := range 600 {
		s.file(fmt.Sprint(i), 10)
	}
	trees = append(trees, s.backUp())
	staged, switching := 0, 0
	for n, d := range followers {
		kill := after(n + 1)
		s.store.SetFault(nil)
		d.runUntil(TypeRestore, func(b fsm.Body) bool { return kill(b) || d.reached(2) })
		s.store.SetFault(func(objtest.Request) error { return objstore.ErrUnavailable })
		m, _ := d.View().Mirror()
		if a, _ := d.View().Inode(root); d.View().Switching(&a) {
			switching++
			if _, err := d.CreateSnapshot(t.Context(), "mixed"); !errors.Is(err, cluster.EAGAIN) {
				t.Errorf("a snapshot during a switch: %v", err)
			}
		} else if d.wantTree(trees[m.At.Number]); m.Staged > 0 {
			staged++
		}
		_, err := d.Stores.Promote(t.Context(), d, false, nil)
		wantError(t, err, "--now")
		must(d.Stores.Promote(t.Context(), d, true, nil))
		d.finish(TypeRestore)
		d.wantTree(trees[d.status(TypeRestore).Last.Number])
		d.file("written", 5000)
		d.tree()
	}
	if staged == 0 || switching == 0 {
		t.Errorf("promoted %d times while staging and %d while switching, want both", staged, switching)
	}
}

// TestRestoresOnlyRead restores a volume and a file, and follows and promotes a standby. None of them may
// write to the destination, which another cluster can still be using.
func TestRestoresOnlyRead(t *testing.T) {
	s := newSource(t)
	s.file("f", 5000)
	want := s.backUp()
	s.store.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpPut || r.Op == objstore.OpDelete {
			t.Errorf("a restore made the request %v", r)
		}
		return nil
	})
	s.restored(1).wantTree(want)

	d := s.second()
	must(0, d.beginExtract(Options{}, "f", "copy"))
	d.finish(TypeExtract)
	d.wantCopy("copy", s.subtree("f"))

	standby := s.mirror(Options{Follow: true})
	standby.followTo(1)
	must(standby.Stores.Promote(t.Context(), standby, false, nil))
	standby.finish(TypeRestore)
	standby.wantTree(want)
}

// TestStandbyIsNotBackedUp asks for a backup of a standby to a new destination. That must be refused.
func TestStandbyIsNotBackedUp(t *testing.T) {
	s := newSource(t)
	s.backUp()
	d := s.mirror(Options{Follow: true})
	d.followTo(1)
	_, err := d.Stores.Create(t.Context(), d, Location{Name: "vault:other", Remote: 1, Path: "other/"}, Now, func(*Options) {})
	wantError(t, err, "promote it first")
}

func TestFollowerIsReadOnly(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	ino := s.file("f", 5000)
	want := s.backUp()
	_, err := s.repo().Restore(t.Context(), s, Options{}, nil)
	wantError(t, err, "never overwrites")
	d := s.mirror(Options{Follow: true})
	_, err = d.Stores.Promote(t.Context(), d, true, nil)
	wantError(t, err, "no complete backup")
	stale := d.View().Jobs(TypeRestore)[0].Fence()
	d.followTo(1)
	for errno, commands := range map[cluster.Errno][]fsm.Body{
		cluster.EROFS: {
			d.write(ino, 0, 1),
			volume.Punch{Ino: ino, Len: 1},
			volume.Clone{Src: ino, Dst: ino, DstOff: 5000},
			volume.Create{Dir: root, Name: "g", Type: cluster.TypeRegular, Gen: 1},
			volume.Link{Ino: ino, Dir: root, Name: "g"},
			volume.Remove{Dir: root, Name: "f"},
			volume.Rename{FromDir: root, FromName: "f", ToDir: root, ToName: "g"},
			volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetMode}},
			volume.SetXattr{Ino: ino, Name: "x"},
			volume.PutState{Ino: ino, State: volume.State{Other: volume.StateID{1}, Client: 1, Access: volume.ShareWrite}},
			volume.BeginSeal{Dir: root},
			volume.SetQuota{},
			volume.SwapQuota{},
			volume.BeginRestore{},
		},
		cluster.ECONFLICT: {volume.StageUpdates{Fence: stale}, volume.StepMirror{Fence: stale, Action: volume.MirrorPromote}},
	} {
		for _, c := range commands {
			if _, err := d.Propose(t.Context(), c, nil); !errors.Is(err, errno) {
				t.Errorf("%T: got %v, want %v", c, err, errno)
			}
		}
	}
	d.do(volume.Touch{Inos: []cluster.Ino{ino}, Atime: 1 << 62})
	d.do(volume.SetClass{Ino: root, Class: cluster.Class{Copies: 2}})
	d.wantTree(want)

	s.do(volume.Remove{Dir: root, Name: "f"})
	s.backUp()
	if d.followTo(2); len(d.blockSums(ino)) != 2 {
		t.Error("a removed file that may be open lost its data")
	}
	for _, o := range []Options{{}, {Backup: 1}} {
		_, err = d.repo().Restore(t.Context(), d, o, nil)
		wantError(t, err, "follows these backups")
	}
	must(d.Stores.Promote(t.Context(), d, true, nil)) // until its job runs, it is an ordinary restore
	must(d.repo().Restore(t.Context(), d, Options{Backup: 1}, nil))
	d.finish(TypeRestore)
	d.wantTree(want)
}

func TestRestoreWhileTheSourceMovesOn(t *testing.T) {
	testtier.FullOnly(t)
	for _, pruned := range []bool{false, true} {
		s := newSource(t)
		s.populate()
		want := s.backUp()
		d, third := s.mirror(Options{}), after(3)
		d.applied = func(b fsm.Body) {
			if !third(b) {
				return
			}
			s.mutate(20)
			s.request(NowFull)
			if s.finish(TypeBackup); pruned {
				want = must(s.tree(), s.maintain(TypePrune, keep(1)))
			}
		}
		d.finish(TypeRestore)
		d.wantTree(want)
	}
}

func TestDamageIsDetected(t *testing.T) {
	testtier.FullOnly(t)
	s := newSource(t)
	s.populate()
	s.storeOnlySettings()
	settingsKeys := s.store.Keys()
	s.finish(TypeBackup)
	want, repo := s.tree(), s.repo()
	for _, key := range s.store.Keys() {
		if !strings.Contains(key, objectPrefix) && !strings.Contains(key, manifestPrefix) {
			continue
		}
		good, _ := s.store.Get(key)
		flipped := bytes.Clone(good)
		flipped[len(good)/2] ^= 1
		d := s.mirror(Options{})
		for _, bad := range [][]byte{flipped, good[:len(good)-1], {}, bucket{}.encodePack("another", good), wrap("another", good)} {
			s.store.Set(key, bad)
			wantError(t, s.maintain(TypeVerify, Options{}), key)
			if slices.Contains(settingsKeys, key) { // a restore reads them last: see TestDamagedSettings
				continue
			}
			wantError(t, d.attempt(t.Context(), TypeRestore), key)
			if _, visible := d.View().Lookup(root, "a"); visible || s.status(TypeVerify).State != Failed {
				t.Fatalf("%s: an incomplete restore is visible, or verify has not failed", key)
			}
		}
		s.store.Set(key, good)
		d.finish(TypeRestore)
		d.wantTree(want)
	}
	newer := []byte("hawser-backup 2\n{}")
	s.store.Set("main/"+headerKey, append(newer, trailer(headerKey, newer)...))
	wantError(t, repo.checkSame(t.Context()), "newer release")
}

func FuzzRecord(f *testing.F) {
	f.Add(appendRecord(nil, &record{Kind: volume.UpdateData, pieces: []piece{{off: blockSize, len: 5000}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		d := codec.NewDec(data)
		r := decodeRecord(&d)
		if d.Err() != nil {
			return
		}
		end := uint32(0)
		for _, p := range overlay([]piece{{len: chunkSize, hole: true}}, r.pieces) {
			if p.off != end || p.end() > chunkSize {
				t.Fatalf("piece %+v does not follow offset %d", p, end)
			}
			end = p.end()
		}
	})
}

func TestGolden(t *testing.T) {
	dir := must(filepath.Abs("../../../../../testdata/golden/v5"))
	s := newSource(t)
	s.Stores.Directories, s.location = []string{dir}, Location{Name: "golden", Path: dir + "/backup"}
	s.restored(2).wantTree(string(must(os.ReadFile(dir + "/backup.txt"))))
}
