package backup

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// TestRestoreKeepsWhoSealed backs up the seal of an administrator and two of a user, of which one must wait for a
// junction. Each must come back as it was, also if the restore is interrupted after any command.
func TestRestoreKeepsWhoSealed(t *testing.T) {
	s := newSource(t)
	class, user := cluster.Class{Copies: 1}, volume.UserSealing(7)
	admin, own, joined := s.dir(root, "admin", class), s.dir(root, "own", class), s.dir(root, "joined", class)
	at := s.dir(joined, "j", class)
	for _, dir := range []cluster.Ino{own, joined, at} {
		s.do(volume.SetAttr{Ino: dir, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: user.UID}})
	}
	pin := volume.PinJunction{ID: 1, Target: 2, Path: "/joined/j", Dirs: []cluster.Ino{joined, at}}
	s.do(pin)
	want := map[cluster.Ino]volume.SealUser{admin: {}, own: user, joined: user}
	for _, dir := range []cluster.Ino{admin, own, joined} {
		s.sealAs(want[dir], dir)
	}
	s.backUp()

	for interrupted, killed := 1, true; killed; interrupted++ {
		d := s.second().withoutCheckpoints()
		d.restoreWith(0, SettingsRequest{BeforeJunctions: true})
		killed = d.runUntil(TypeRestore, after(interrupted))
		if d.status(TypeRestore).State != Done {
			d.finish(TypeRestore)
		}
		d.do(pin)
		d.restoreWith(0, SettingsRequest{})
		d.finish(TypeRestore)
		seals := d.View().Seals()
		wrong := func(seal volume.Seal) bool { return seal.User != want[seal.Dir] || !seal.State.Active() }
		if len(seals) != len(want) || slices.ContainsFunc(seals, wrong) {
			t.Fatalf("interrupted after %d commands: got the seals %+v", interrupted, seals)
		}
	}
}
