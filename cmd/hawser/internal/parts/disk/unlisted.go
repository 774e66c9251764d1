package disk

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A store is unlisted if the node has used it but node.disks no longer names its directory.
// That happens to the default store as soon as the first disk is listed. An unlisted store
// may hold the only copies of data, so it stays in use until it is removed from the cluster.

// listed returns the directories in which the configuration asks for a store.
func listed(c conf.Config) []string {
	if !slices.Contains(c.Node.Roles, "data") {
		return nil
	}
	return c.Node.Disks
}

// formerPaths returns the paths that may hold an unlisted store. The default directory is
// among them without a record, because the inventory can be lost or older than the store.
func (v inventory) formerPaths(c conf.Config) (paths []string) {
	all := maps.Clone(v)
	if path := absolute(filepath.Join(c.Node.Data, "disk")); all[path] == "" {
		all[path] = ""
	}
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if all[path] != unknownStore && !slices.ContainsFunc(listed(c), func(dir string) bool { return SameDir(dir, path) }) {
			paths = append(paths, path)
		}
	}
	return paths
}

// holdsOtherStore reports whether path holds a store, and is not another name for one of dirs.
func holdsOtherStore(path string, dirs []string) bool {
	super, err := os.Stat(filepath.Join(path, "super"))
	return err == nil && !slices.ContainsFunc(dirs, func(dir string) bool {
		other, err := os.Stat(filepath.Join(dir, "super"))
		return err == nil && os.SameFile(super, other)
	})
}

// Dirs returns the directories of a stopped node's stores: the listed ones, then the unlisted.
func Dirs(c conf.Config) []string {
	c, _ = Expand(c)                   // an ambiguous match that has held a store is listed all the same
	v, _ := readInventory(c.Node.Data) // An unreadable inventory is empty.
	dirs := slices.Clone(listed(c))
	for _, path := range v.formerPaths(c) {
		if holdsOtherStore(path, dirs) {
			dirs = append(dirs, path)
		}
	}
	return dirs
}

// opening reports whether a disk is still being opened.
func (s *Set) opening() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(s.unavailable)), func(err error) bool { return errors.Is(err, errOpening) })
}

// openUnlisted opens the unlisted stores in the background, except those whose hex UUID is
// released. Call it after the listed disks have opened: a store that was copied to one of
// them must not be used in its old place.
func (s *Set) openUnlisted(released func(uuid string) bool) {
	s.mu.Lock()
	v := maps.Clone(s.inventory)
	s.mu.Unlock()
	for _, path := range v.formerPaths(s.conf) {
		if released(v[path]) {
			continue
		}
		go func() {
			if holdsOtherStore(path, listed(s.conf)) {
				_, _ = s.openDisk(path, func(string, mounts.Place) error { return segment.ErrNoStore }) // Problems reports a failure.
			}
		}()
	}
}

// isListed reports whether the latest configuration names dir.
func (s *Set) isListed(dir string) bool {
	return containsDir(s.Listed(), dir)
}

// unlistedProblem describes an unlisted store that is in use, or returns "". The caller holds mu.
func (s *Set) unlistedProblem(d Disk, r Registered) string {
	id, ok := r[d.HexUUID()]
	if !ok || s.isListed(d.Dir()) {
		return ""
	}
	return fmt.Sprintf("%s holds disk %d and stays in use, although the configuration no longer includes it: "+
		"list it in node.disks, or retire it with `hawser disk drain %[2]d` and then `hawser disk remove %[2]d`", d.Dir(), id)
}
