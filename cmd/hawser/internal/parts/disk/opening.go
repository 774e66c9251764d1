package disk

import (
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/segment"
)

// Heartbeats report a store as opening while it is being opened or rebuilds its index, and repair then
// waits for it. They omit a store whose load hangs, so that it is repaired like a missing one.

// loadPatience is how many times health.disk_timeout a load may make no progress. Some of its steps,
// such as listing the directory, take many reads.
const loadPatience = 6

// An openingError is errOpening with the progress of the store.
type openingError struct {
	set      *Set
	progress *segment.Progress
}

func (e openingError) Error() string { return errOpening.Error() + e.set.describeLoad(e.progress) }
func (e openingError) Unwrap() error { return errOpening }

// advances reports whether a load has begun and does not hang.
func (s *Set) advances(l segment.Load) bool {
	return l.Step != "" && time.Since(l.Advanced) < loadPatience*s.conf.Health.DiskTimeout
}

// describeLoad returns a remark to append to the description of a disk that is being loaded.
func (s *Set) describeLoad(p *segment.Progress) string {
	switch l := p.Latest(); {
	case l.Step == "":
		return ""
	case s.advances(l):
		return fmt.Sprintf(" (%v)", l)
	default:
		return fmt.Sprintf(" (%v; no progress since %s, so check the kernel's log)", l, l.Advanced.UTC().Format(time.RFC3339))
	}
}

// partition returns the disks that are loaded, and reports for those whose load advances. It takes both
// at once, so that a disk which finishes loading is in one of them.
func (s *Set) partition() (loaded []Disk, opening []member.StoreReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	report := func(path string, p *segment.Progress) {
		if l := p.Latest(); s.advances(l) {
			condition := member.StoreCondition{Opening: l.String()}
			opening = append(opening, member.StoreReport{UUID: hex.EncodeToString(l.UUID[:]), Path: path, StoreCondition: condition})
		}
	}
	for path, err := range s.unavailable {
		if e, ok := errors.AsType[openingError](err); ok {
			report(path, e.progress)
		}
	}
	for _, d := range s.open {
		if d.Rebuilding() {
			report(s.inventory.pathOf(d.HexUUID()), d.progress)
		} else {
			loaded = append(loaded, d)
		}
	}
	return loaded, opening
}
