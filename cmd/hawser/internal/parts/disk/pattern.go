package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/event"
)

// A pattern in node.disks lists the directories that it matches on mounted disks. It also lists each path
// that has its form and holds a store according to the inventory. Such a disk is thus missing while it is
// unmounted, like a disk that is named in full. The node forgets it only when the cluster no longer expects it.

var errUnmatched = errors.New("the pattern in node.disks matches no mounted disk there")

// matchMounted returns the directories that the patterns match on mounted disks, except for the ambiguous
// ones, which its error names. It omits those that another setting names in full.
func matchMounted(c conf.Config, read func() (mounts.Table, error)) (dirs []string, _ error) {
	if len(c.Node.Patterns) == 0 || !slices.Contains(c.Node.Roles, "data") {
		return nil, nil
	}
	table, err := read()
	if err != nil {
		return nil, fmt.Errorf("failed to list the mounts for the patterns in node.disks: %w", err)
	}
	paths := map[string][]string{} // by mounts.Match.Identity
	for _, pattern := range c.Node.Patterns {
		for _, m := range table.Match(pattern) {
			if !slices.Contains(paths[m.Identity], m.Path) {
				paths[m.Identity] = append(paths[m.Identity], m.Path)
			}
		}
	}
	named := append([]string{c.Node.Data}, c.Node.Disks...)
	if c.Cache.Disk != "" {
		named = append(named, c.Cache.Disk)
	}
	var faults []error
	for _, identity := range slices.Sorted(maps.Keys(paths)) {
		switch candidates := paths[identity]; {
		case slices.ContainsFunc(candidates, func(path string) bool { return containsDir(named, path) }):
		case len(candidates) > 1:
			faults = append(faults, fmt.Errorf("node.disks matches one directory under several paths, %q: "+
				"unmount all but one, or narrow the pattern", candidates))
		case len(c.Node.PatternClasses(candidates[0])) > 1:
			faults = append(faults, fmt.Errorf("node.disks matches %q with both @ssd and @hdd: narrow the patterns %q", candidates[0], c.Node.Patterns))
		default:
			dirs = append(dirs, candidates[0])
		}
	}
	slices.Sort(dirs)
	return dirs, errors.Join(faults...)
}

func containsDir(dirs []string, dir string) bool {
	return slices.ContainsFunc(dirs, func(other string) bool { return SameDir(other, dir) })
}

// expand returns n.Disks followed by the directories that the patterns list, given those that matchMounted has found.
func (v inventory) expand(n conf.Node, mounted []string) []string {
	matched := slices.Clone(mounted)
	for path, uuid := range v {
		if uuid != unknownStore && n.MatchesPattern(path) && !containsDir(n.Disks, path) {
			matched = append(matched, path)
		}
	}
	slices.Sort(matched)
	return slices.Concat(n.Disks, slices.Compact(matched))
}

// Expand adds the directories that the patterns list to c.Node.Disks. The result is usable despite an error,
// which says that a match is ambiguous, or that the node has no disk.
func Expand(c conf.Config) (conf.Config, error) {
	mounted, err := matchMounted(c, mounts.Read)
	v, _ := readInventory(c.Node.Data) // An unreadable inventory is empty.
	c.Node.Disks = v.expand(c.Node, mounted)
	return c, cmp.Or(err, checkAnyListed(c))
}

// checkAnyListed returns an error if the patterns have left an expanded configuration without a disk.
func checkAnyListed(c conf.Config) error {
	if len(c.Node.Disks) > 0 || len(c.Node.Patterns) == 0 || !slices.Contains(c.Node.Roles, "data") {
		return nil
	}
	return fmt.Errorf("node.disks matches no mounted disk: mount a file system other than the root's where %s has its last *, "+
		"or remove data from node.roles", strings.Join(c.Node.Patterns, " or "))
}

// isMatched reports whether only a pattern lists path. The caller holds mu.
func (s *Set) isMatched(path string) bool {
	return s.isListed(path) && !containsDir(s.written, path)
}

// howToUnlist tells the operator how to make the node close a store that is not part of the cluster.
func (s *Set) howToUnlist(dir string) string {
	if s.settings.Load().Node.MatchesPattern(dir) { // the open store keeps its disk busy
		return "a pattern in node.disks matches it, so unmount its disk with `umount --lazy`"
	}
	return "take it out of node.disks and run `systemctl reload hawser`"
}

// checkMatched refuses a new store in a path that only a pattern lists, unless its disk is mounted now.
func (s *Set) checkMatched(path string) error {
	s.mu.Lock()
	c := s.unexpanded()
	s.mu.Unlock()
	if !c.Node.MatchesPattern(path) || containsDir(c.Node.Disks, path) {
		return nil
	}
	if mounted, _ := matchMounted(c, s.machine.mounts); !slices.Contains(mounted, path) { // Problems has the error
		return errUnmatched
	}
	return nil
}

// unexpanded returns the latest configuration as it was written. The caller holds mu.
func (s *Set) unexpanded() conf.Config {
	c := *s.settings.Load()
	c.Node.Disks = s.written
	return c
}

// openMatched follows the mounts that the patterns match, and opens the new disks in the background.
func (s *Set) openMatched() {
	if len(s.settings.Load().Node.Patterns) == 0 {
		return
	}
	s.adopt(func(*conf.Config) {})
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, path := range s.mounted {
		if Find(s.open, path) < 0 && s.unavailable[path] == nil && !s.closedPaths[path] {
			go func() { _, _ = s.openDisk(path, s.createUnasked) }() // Problems reports a failure.
		}
	}
}

// forgettable returns the paths that a pattern lists only because of the inventory, and whose stores are not in r.
// An open store without a cluster may be about to register. The caller holds mu.
func (s *Set) forgettable(r Registered) []string {
	return slices.DeleteFunc(s.Listed(), func(path string) bool {
		if slices.Contains(s.mounted, path) || !s.isMatched(path) {
			return true
		}
		_, expected := r[s.inventory[path]]
		i := Find(s.open, path)
		isNew := i >= 0 && s.open[i].ClusterID() == ""
		return expected || isNew || inTransition(s.unavailable[path])
	})
}

// forget takes the unmounted disks that the cluster no longer expects out of the inventory. r must be current.
func (s *Set) forget(r Registered) {
	s.mu.Lock()
	paths := s.forgettable(r)
	for _, path := range paths {
		delete(s.inventory, path)
	}
	s.mu.Unlock()
	for _, path := range paths {
		s.log.Info("forgot an unmounted disk that is not part of the cluster", event.Disk.Attr(), "disk", path)
	}
	s.saveInventory()
	s.adopt(func(*conf.Config) {})
}

// forgetRemoved calls forget if that has something to do. It needs a quorum: the local registry may lack a recent store.
func (d *Service) forgetRemoved(ctx context.Context, self cluster.NodeID, m *member.Node) {
	if len(d.settings.Load().Node.Patterns) == 0 || !m.Member() {
		return
	}
	r, err := m.Registry()
	if err != nil {
		return
	}
	local := RegisteredOn(r, self)
	d.mu.Lock()
	paths := d.forgettable(local)
	d.mu.Unlock()
	if len(paths) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if r, err := m.RegistryAt(ctx); err == nil {
		d.forget(RegisteredOn(r, self))
	}
}
