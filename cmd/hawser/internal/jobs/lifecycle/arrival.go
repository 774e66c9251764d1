package lifecycle

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
)

// maxArrivals is the number of directories above which an arrivals forgets them all.
const maxArrivals = 4096

// An arrivals tells when files came to their places, and so under a rule. It remembers the times of
// directories, so a caller that deletes must not keep it for long.
type arrivals struct {
	view     volume.View
	migrated map[cluster.Ino]cluster.Time // when the last pass of a migration ended, by its root
	dirs     map[cluster.Ino]cluster.Time
}

func newArrivals(v volume.View) *arrivals {
	x := &arrivals{view: v, migrated: map[cluster.Ino]cluster.Time{}, dirs: map[cluster.Ino]cluster.Time{}}
	for _, m := range migrate.All(v) {
		x.migrated[m.Root] = m.Job.Updated
	}
	return x
}

// own returns the arrival of an inode, without regard to the directories above it.
func (x *arrivals) own(ino cluster.Ino) cluster.Time {
	at, _ := x.view.Arrival(ino)
	return max(at, x.migrated[ino])
}

// ofDir returns the latest arrival of a directory and its ancestors.
func (x *arrivals) ofDir(dir cluster.Ino) cluster.Time {
	if len(x.dirs) > maxArrivals {
		clear(x.dirs)
	}
	var unknown []cluster.Ino
	latest, known := x.dirs[dir]
	for !known && dir != 0 {
		at, parent := x.view.Arrival(dir)
		x.dirs[dir] = max(at, x.migrated[dir])
		unknown = append(unknown, dir)
		dir = parent
		latest, known = x.dirs[dir]
	}
	for _, ino := range slices.Backward(unknown) {
		latest = max(latest, x.dirs[ino])
		x.dirs[ino] = latest
	}
	return latest
}

// ofFile returns the latest arrival of a file and of the directories through which a scan has reached it.
func (x *arrivals) ofFile(f *treescan.File) cluster.Time {
	if f.Parent == nil {
		return x.own(f.Ino)
	}
	return max(x.own(f.Ino), x.ofDir(f.Parent.Ino))
}

// waitUntil postpones the deletion of a unit to at least a time.
func (u *unit) waitUntil(t time.Time) {
	if t.After(u.NotBefore) {
		u.NotBefore = t
	}
}

// postponeLatecomers gives a grace period to the units that were already surplus when they arrived. Keep ranks
// by the time of the data, so an age cannot protect them. A checkpoint that is renamed into its place arrives
// before its successors are written, and does not wait. With ByName, old data that arrives can displace
// newer units, which then wait instead.
func (p *pass) postponeLatecomers(r *ranking, units []*unit) {
	if p.Keep == 0 {
		return
	}
	recent := func(u *unit) bool { return u.arrived > p.Consented && p.since(u.arrived) < durable.GracePeriod }
	for _, u := range units {
		if !u.Delete {
			continue
		}
		for _, kept := range r.kept[:p.Keep] {
			if recent(u) && kept.Time.Before(timeOf(u.arrived)) {
				u.waitUntil(timeOf(u.arrived).Add(durable.GracePeriod))
			}
			if recent(kept) && kept.Time.Before(u.Time) && u.Time.Before(timeOf(kept.arrived)) {
				u.waitUntil(timeOf(kept.arrived).Add(durable.GracePeriod))
			}
		}
	}
}
