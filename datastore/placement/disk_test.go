package placement

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func classed(s SetInfo, disk cluster.DiskClass) SetInfo {
	s.Disk = disk
	return s
}

// diskWorld has a set for ssd on stores 1 and 2, one for hdd on 3 and 4, and one
// for all on 2 and 5; and one of a code for hdd.
func diskWorld(t *testing.T) *world {
	coded := classed(set(9, 1, 3, 4, 5), cluster.HDD)
	coded.Code = cluster.Code{K: 2, M: 1}
	return newWorld(t, 5, classed(set(1, 2, 1, 2), cluster.SSD), classed(set(2, 2, 3, 4), cluster.HDD), set(3, 2, 2, 5), coded)
}

// seeDisks puts blobs of each class, and returns what has gone elsewhere.
func seeDisks(t *testing.T, w *world) (wrong []cluster.DiskClass) {
	t.Helper()
	p := w.place()
	for disk, want := range map[cluster.DiskClass]cluster.ReplicaSetID{cluster.SSD: 1, cluster.HDD: 2, cluster.AnyDisk: 3} {
		for range 20 {
			pl, _, err := p.Place(bg, 1, Options{Copies: 2, Disk: disk}, w.alloc, data)
			if err != nil {
				t.Fatal(err)
			}
			if pl.Set != want {
				wrong = append(wrong, disk)
				break
			}
		}
	}
	return wrong
}

// What is put for a class of disks goes to sets of that class, and what is for all
// disks leaves those alone.
func TestPutOnDisks(t *testing.T) {
	testtier.Mutation(t)
	w := diskWorld(t)
	w.sets = w.sets[:3] // Sets returns those of codes, too, here
	if wrong := seeDisks(t, w); wrong != nil {
		t.Errorf("blobs of classes %v are elsewhere", wrong)
	}
	mutation.Break(mutation.PutOnClass)
	defer mutation.Restore()
	if wrong := seeDisks(t, w); len(wrong) != 3 {
		t.Errorf("without the rule, only blobs of classes %v are elsewhere", wrong)
	}
}

// A class that is full, or is not there, is out of space, whatever room there is
// elsewhere; while sets for it come, it is not.
func TestNoRoomOnDisks(t *testing.T) {
	w := diskWorld(t)
	p := w.place()
	put := func(disk cluster.DiskClass) error {
		_, _, err := p.Place(bg, 1, Options{Copies: 2, Disk: disk}, w.alloc, data)
		return err
	}
	w.full[1] = true
	if err := put(cluster.SSD); !errors.Is(err, cluster.ENOSPC) || !p.NoSpace(1, 2, cluster.SSD) {
		t.Errorf("full: %v", err)
	}
	if err := put(cluster.HDD); err != nil || p.NoSpace(1, 2, cluster.HDD) || p.NoSpace(1, 2, cluster.AnyDisk) {
		t.Errorf("the other class: %v", err)
	}
	w.sets = w.sets[1:]
	if err := put(cluster.SSD); !errors.Is(err, cluster.ENOSPC) || !p.NoSpace(1, 2, cluster.SSD) {
		t.Errorf("there is no such disk: %v", err)
	}
	monitorOf(p).has = true
	if err := put(cluster.SSD); !errors.Is(err, cluster.EAGAIN) || p.NoSpace(1, 2, cluster.SSD) {
		t.Errorf("there is one, and no set yet: %v", err)
	}
	all := w.sets
	w.sets = nil
	if err := put(cluster.AnyDisk); !errors.Is(err, cluster.EAGAIN) || p.NoSpace(1, 2, cluster.AnyDisk) {
		t.Errorf("all stores have failed, and may return: %v", err)
	}
	w.sets = all
	for _, s := range w.sets {
		if s.Disk != cluster.SSD && w.puts[1] > 0 {
			t.Errorf("store 1 got %d blobs", w.puts[1])
		}
	}
}

// Shards go to disks of their class, too.
func TestPutCodedOnDisks(t *testing.T) {
	w := diskWorld(t)
	p := w.place()
	code := cluster.Code{K: 2, M: 1}
	if pl, _, err := p.Place(bg, 1, Options{Code: code, Disk: cluster.HDD}, w.alloc, [][]byte{pattern(70_000)}); err != nil || pl.Set != 9 {
		t.Errorf("set %d, %v", pl.Set, err)
	}
	for _, disk := range []cluster.DiskClass{cluster.SSD, cluster.AnyDisk} {
		if _, _, err := p.Place(bg, 1, Options{Code: code, Disk: disk}, w.alloc, [][]byte{pattern(70_000)}); !errors.Is(err, cluster.ENOSPC) {
			t.Errorf("%v: %v", disk, err)
		}
	}
}
