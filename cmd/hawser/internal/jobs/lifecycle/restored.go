package lifecycle

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/event"
)

// maxRanges keeps cursor.RestoredRanges small enough for a job's record.
const maxRanges = 128

// An inoRange is the first and the last of some consecutive inode numbers.
type inoRange [2]cluster.Ino

// KeepRestores makes the evidence of the recent restores permanent. Call it before another restore
// begins, which can displace their records before any rule has seen them.
func KeepRestores(ctx context.Context, v Volume) error {
	times := slices.DeleteFunc(slices.Sorted(maps.Keys(recentRestores(v.View()))), v.View().KeepsRestoreTime)
	for part := range slices.Chunk(times, volume.MaxRestoreTimes) {
		if err := v.Commit(ctx, volume.KeepRestoreTimes{Times: part}); err != nil {
			return err
		}
	}
	return nil
}

// NewUndo returns the undo of a bin. If that may be a lifecycle rule's, its entries will count as
// restored, whatever the record of deletions still has.
func NewUndo(v safety.Volume, bin *volume.Removal) safety.Undo {
	mayOwn := func(r Record) bool { return !r.Purges() && r.Base() == bin.Path }
	return safety.Undo{Volume: v, Bin: bin.Ino, Protect: slices.ContainsFunc(All(v.View()), mayOwn)}
}

// restoredAt reports whether the root of a restore was created at a time.
func (p *pass) restoredAt(t cluster.Time) bool { return p.restores[t] || p.view.KeepsRestoreTime(t) }

// remembersRestored reports whether the cursor has the root of a unit among the restored ones.
func (c *cursor) remembersRestored(root cluster.Ino) bool {
	return slices.Contains(c.Restored, root) ||
		slices.ContainsFunc(c.RestoredRanges, func(r inoRange) bool { return r[0] <= root && root <= r[1] })
}

// rememberRestored records the restored units, because a fingerprint expires and stops matching after a write.
// It forgets one only when its inode is gone, so a directory can be renamed and brought back.
func (p *pass) rememberRestored(units []*unit) {
	p.Restored = slices.DeleteFunc(p.Restored, func(root cluster.Ino) bool {
		a, _ := p.view.Inode(root)
		return a.Nlink == 0
	})
	var overflow []inoRange
	var others []cluster.Ino
	for _, u := range units {
		switch root := u.ref.Ino; {
		case p.remembersRestored(root):
			continue
		case !p.wasRestored(u):
			others = append(others, root)
			continue
		case len(p.Restored) < maxRemembered:
			p.Restored = append(p.Restored, root)
		default:
			overflow = append(overflow, inoRange{root, root})
		}
		if p.Deletes() {
			p.Logger.Info("an entry was restored; its lifecycle rule will not delete it", event.Lifecycle.Attr(), "path", p.unitPath(u), "match", p.Match)
		}
	}
	p.RestoredRanges = joinRanges(append(p.RestoredRanges, overflow...), others)
}

// joinRanges sorts disjoint ranges, and joins neighbors until maxRanges remain. A range only
// grows, so the rule may come to keep more entries, but never fewer. One restore numbers its inodes
// consecutively, so it is rarely necessary to close a gap that has one of the other units in it.
func joinRanges(ranges []inoRange, others []cluster.Ino) []inoRange {
	if len(ranges) <= maxRanges {
		return ranges
	}
	slices.SortFunc(ranges, func(a, b inoRange) int { return cmp.Compare(a[0], b[0]) })
	slices.Sort(others)
	type gap struct {
		before, units int // the index of the next range, and the other units in the gap
		width         cluster.Ino
	}
	gaps := make([]gap, len(ranges)-1)
	for i := range gaps {
		from, _ := slices.BinarySearch(others, ranges[i][1])
		to, _ := slices.BinarySearch(others, ranges[i+1][0])
		gaps[i] = gap{i + 1, to - from, ranges[i+1][0] - ranges[i][1]}
	}
	slices.SortFunc(gaps, func(a, b gap) int { return cmp.Or(cmp.Compare(b.units, a.units), cmp.Compare(b.width, a.width)) })
	begins := map[int]bool{0: true}
	for _, g := range gaps[:maxRanges-1] {
		begins[g.before] = true
	}
	var joined []inoRange
	for i, r := range ranges {
		if begins[i] {
			joined = append(joined, r)
		} else {
			joined[len(joined)-1][1] = r[1]
		}
	}
	return joined
}
