package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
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
}

// plan sorts units, newest first, and sets their actions.
func (p *pass) plan(units []*unit) {
	slices.SortFunc(units, func(a, b *unit) int {
		if p.ByName || a.Time.Equal(b.Time) {
			return cmp.Or(compareNames(b.Name, a.Name), b.Time.Compare(a.Time), strings.Compare(b.Name, a.Name))
		}
		return b.Time.Compare(a.Time)
	})
	for _, u := range units {
		if !u.Skip {
			u.Delete, u.Reason = p.retention(u)
			u.Copy = p.CopyRemote != 0 && !slices.Contains(p.Copies, u.copyID())
			if !u.Delete {
				p.planMove(u)
			}
		}
	}
}

// retention decides whether to delete u. It must have seen all newer units.
func (p *pass) retention(u *unit) (expired bool, reason string) {
	switch {
	case !p.Deletes():
		return false, ""
	case slices.ContainsFunc(p.kept, func(k *unit) bool { return k.ref.Ino == u.ref.Ino }):
		return false, "a hard link to an entry that is kept"
	case len(p.kept) < int(p.Keep):
		p.kept = append(p.kept, u)
		return false, fmt.Sprintf("among the newest %d", p.Keep)
	case len(p.successors(u)) < int(p.Keep):
		p.kept = append(p.kept, u)
		if slices.ContainsFunc(p.kept, func(k *unit) bool { return !p.mayReplace(k, u) }) {
			return false, "newer entries are smaller or belong to other users"
		}
		return false, "newer entries are smaller and may be incomplete"
	case p.since(u.tree.Written) < p.DeleteAfter:
		return false, "younger than " + formatAge(p.DeleteAfter)
	case p.Keep == 0:
		return true, "older than " + formatAge(p.DeleteAfter)
	}
	return true, fmt.Sprintf("not among the newest %d", p.Keep)
}

// successors returns up to Keep units that can replace u. Without a marker, only its size
// shows that the writer of a unit has crashed.
func (p *pass) successors(u *unit) (refs []volume.UnitRef) {
	for i := 0; i < len(p.kept) && len(refs) < int(p.Keep); i++ {
		if s := p.kept[i]; p.mayReplace(s, u) && (p.AnySize || p.Marker != "" || s.Files >= u.Files && s.Bytes >= u.Bytes-u.Bytes/100) {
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
