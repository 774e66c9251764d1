package disk

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/blob"
)

// Reconfigure adopts a reloaded configuration. In the background, it opens the listed disks that are
// not open, except where a removed store was closed.
func (d *Service) Reconfigure(c conf.Config) {
	before := d.adopt(func(settings *conf.Config) { *settings = c })
	d.Server.Marks(d.Marks())
	for _, dir := range d.Listed() {
		if c.Node.DiskClass(dir) != before.Node.DiskClass(dir) {
			go d.updateClass(dir) // the disk may hang
		}
		if !d.wasClosed(dir) {
			go func() { _, _ = d.openDisk(dir, d.createUnasked) }() // Problems reports a failure.
		}
	}
	d.changed.Notify()
}

// Marks returns the current watermarks.
func (d *Service) Marks() blob.Marks {
	c := d.settings.Load()
	return blob.Marks{Data: uint8(c.Store.HighWater), Upkeep: uint8(c.Repair.HighWater)}
}

// Relist adopts a new value of node.disks, but opens nothing.
func (s *Set) Relist(n conf.Node) {
	s.adopt(func(settings *conf.Config) {
		settings.Node.Disks, settings.Node.Patterns, settings.Node.Classes = n.Disks, n.Patterns, n.Classes
	})
}

// adopt changes the settings, expands their patterns, and returns the previous settings. It forgets the
// disks that are neither open nor listed.
func (s *Set) adopt(change func(*conf.Config)) (before conf.Config) {
	s.adopting.Lock()
	defer s.adopting.Unlock()
	s.mu.Lock()
	before = s.unexpanded()
	s.mu.Unlock()
	next := before
	change(&next)
	mounted, err := matchMounted(next, s.machine.mounts)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.written, s.mounted = next.Node.Disks, mounted
	next.Node.Disks = s.inventory.expand(next.Node, mounted)
	s.matchErr = cmp.Or(err, checkAnyListed(next))
	s.settings.Store(&next)
	maps.DeleteFunc(s.unavailable, func(path string, err error) bool { return !inTransition(err) && !s.isListed(path) })
	maps.DeleteFunc(s.closedPaths, func(path string, _ bool) bool { return !s.isListed(path) })
	return before
}

// Listed returns the directories in which the latest configuration asks for a store.
func (s *Set) Listed() []string { return slices.Clone(listed(*s.settings.Load())) }

func (s *Set) wasClosed(dir string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closedPaths[absolute(dir)]
}

// updateClass gives the disk in dir, if it is open, the class that follows from the latest configuration.
func (s *Set) updateClass(dir string) {
	class := ClassOf(*s.settings.Load(), dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := Find(s.open, dir); i >= 0 {
		s.open[i].Class = class
		s.open[i].SetDiskClass(class)
	}
}
