package vfs

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// purgesRecheck is how long a front-end relies on its knowledge of whether a volume has a purge rule.
const purgesRecheck = cluster.Time(time.Second)

// Revalidator is the part of FS that learns when a client may be about to read from its own cache.
type Revalidator interface {
	// Revalidated reports that a client without opens has asked for a, the attributes of the regular file f.
	Revalidated(f File, a Attr)
}

// Revalidated implements Revalidator. An NFSv3 client that opens a cached file again sends only
// GETATTR, as it does for stat. The server cannot tell them apart, so in a volume that has a purge
// rule both count as a read. Elsewhere, stat leaves the access time alone.
func (s *System) Revalidated(f File, a Attr) {
	m, err := s.mount(f)
	if err == nil && f.Live() && m.touches.settled(&a) && m.touches.purged() {
		m.touches.opening(&a)
	}
}

// purged reports whether the volume has a purge rule.
func (t *touchSet) purged() bool {
	now, checked := t.cfg.Now(), t.purgesChecked.Load()
	age := now - cluster.Time(checked)
	if (age >= purgesRecheck || age < 0) && t.purgesChecked.CompareAndSwap(checked, int64(now)) {
		t.purges.Store(t.cfg.Purges(t.View))
	}
	return t.purges.Load()
}
