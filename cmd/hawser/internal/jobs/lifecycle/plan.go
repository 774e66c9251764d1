package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/parse"
)

// An Entry is a unit, and what its rule does with it now.
type Entry struct {
	Name   string    `json:"name"`
	Time   time.Time `json:"time"` // when its largest file was modified
	Files  uint64    `json:"files"`
	Bytes  uint64    `json:"bytes"`
	Skip   bool      `json:"skip"` // neither touched nor counted
	Copy   bool      `json:"copy"`
	Move   bool      `json:"move"`
	Delete bool      `json:"delete"`
	Reason string    `json:"reason,omitempty"`
	// NotBefore is set if the deletion waits for the end of a grace period.
	NotBefore time.Time `json:"not_before,omitzero"`
	// OtherRule is the path and pattern of the rule because of which the entry is skipped.
	OtherRule string `json:"other_rule,omitempty"`
}

// due reports whether the entry is to be deleted now.
func (e *Entry) due() bool { return e.Delete && e.NotBefore.IsZero() }

// plan sorts the units of a directory, newest first, and decides which to delete or move.
func (p *pass) plan(d *directory, units []*unit) {
	r := &ranking{Rule: &p.Rule, dir: d, now: p.now}
	r.sort(units)
	for _, u := range units {
		if u.Skip {
			continue
		}
		u.ranking = r
		if u.Delete, u.Reason = r.retention(u); u.Delete {
			if reason := p.protection(u); reason != "" {
				u.Delete, u.Reason = false, reason
			}
		}
		if !u.Delete {
			p.planMove(u)
		}
	}
	p.postpone(d, units)
	p.postponeLatecomers(r, units)
	p.postponeLarge(d, units)
}

// A ranking applies the retention of one version of a rule to the finished units of a directory.
type ranking struct {
	*Rule
	dir  *directory
	now  cluster.Time
	kept []*unit // the units that Keep protects, newest first
}

// sort orders units newest first.
func (r *ranking) sort(units []*unit) {
	slices.SortFunc(units, func(a, b *unit) int {
		if r.ByName || a.Time.Equal(b.Time) {
			return cmp.Or(compareNames(b.Name, a.Name), b.Time.Compare(a.Time), strings.Compare(b.Name, a.Name))
		}
		return b.Time.Compare(a.Time)
	})
}

// retention decides whether to delete u. It must have seen all newer units.
func (r *ranking) retention(u *unit) (expired bool, reason string) {
	switch {
	case !r.Deletes():
		return false, ""
	case slices.ContainsFunc(r.kept, func(k *unit) bool { return k.ref.Ino == u.ref.Ino }):
		return false, "a hard link to an entry that is kept"
	case len(r.kept) < int(r.Keep):
		r.kept = append(r.kept, u)
		return false, fmt.Sprintf("among the newest %d", r.Keep)
	case len(r.successors(u)) < int(r.Keep):
		r.kept = append(r.kept, u)
		if slices.ContainsFunc(r.kept, func(k *unit) bool { return !r.dir.mayReplace(k, u) }) {
			return false, "newer entries are smaller or belong to other users"
		}
		return false, "newer entries are smaller and may be incomplete"
	case time.Duration(r.now-max(u.tree.Written, u.arrived, u.movedInto)) < r.DeleteAfter:
		return false, "younger than " + parse.FormatAge(r.DeleteAfter)
	case r.Keep == 0:
		return true, "older than " + parse.FormatAge(r.DeleteAfter)
	}
	return true, fmt.Sprintf("not among the newest %d", r.Keep)
}

// successors returns up to Keep units that can replace u. Without a marker, only its size
// shows that the writer of a unit has crashed.
func (r *ranking) successors(u *unit) (refs []volume.UnitRef) {
	for i := 0; i < len(r.kept) && len(refs) < int(r.Keep); i++ {
		if s := r.kept[i]; r.dir.mayReplace(s, u) && (r.AnySize || r.Marker != "" || s.Files >= u.Files && s.Bytes >= u.Bytes-u.Bytes/100) {
			refs = append(refs, s.ref)
		}
	}
	return refs
}

// compareNames compares runs of digits by value, so that step-9 precedes step-10.
func compareNames(a, b string) int {
	const digits = "0123456789"
	for a != "" && b != "" {
		i, j := len(a)-len(strings.TrimLeft(a, digits)), len(b)-len(strings.TrimLeft(b, digits))
		x, y := strings.TrimLeft(a[:i], "0"), strings.TrimLeft(b[:j], "0")
		if i == 0 || j == 0 {
			i, j, x, y = 1, 1, a[:1], b[:1]
		}
		if c := cmp.Or(cmp.Compare(len(x), len(y)), strings.Compare(x, y)); c != 0 {
			return c
		}
		a, b = a[i:], b[j:]
	}
	return cmp.Compare(len(a), len(b))
}
