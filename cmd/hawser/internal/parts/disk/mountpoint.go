package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/datastore/segment"
)

// The path of a disk that is not mounted is an empty directory on the file system above it. A store
// that was created there would fill that file system, and be hidden when the disk is mounted.
// The inventory protects the paths that have held a store. For a new path, the mounts must tell.

// errNotMounted wraps the reasons why a new path seems to lack its disk.
var errNotMounted = errors.New("its disk does not seem to be mounted")

// A createRule returns nil if a store may be created in an empty path. It is called with Set.mu held.
type createRule func(path string, at mounts.Place) error

// checkMounted refuses a place whose entry in /etc/fstab is not mounted.
func checkMounted(at mounts.Place) error {
	if at.Unmounted() {
		return fmt.Errorf("%w: /etc/fstab lists %s, which has no file system", errNotMounted, at.Planned.Point)
	}
	return nil
}

// CheckDataMounted refuses a node.data that lacks its disk. The server would start there as a new node,
// and remain one after the disk is mounted. If it exits instead, its supervisor tries again. A node that
// has its data below such a mount point still starts.
func CheckDataMounted(dir string) error {
	at := mounts.Locate(dir)
	if !at.Unmounted() {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, "node.json")); err == nil {
		return nil
	}
	return fmt.Errorf("node.data is %s, but %s is not mounted: mount it, or remove it from /etc/fstab if its disk is lost", dir, at.Planned.Point)
}

// checkOwnDisk is checkMounted, and also refuses the root file system. A node that has not joined a
// cluster accepts that at its start, so the inventory must then remember the refusal. The caller holds mu.
func (s *Set) checkOwnDisk(path string, at mounts.Place) error {
	if err := checkMounted(at); err != nil || !at.OnRoot() {
		return err
	}
	if s.inventory[path] == "" {
		s.inventory[path] = unknownStore
	}
	return fmt.Errorf("%w: the path is on the root file system", errNotMounted)
}

// isStray reports whether a store may have been created below the mount point of a missing disk: it is on the
// root file system, and no cluster has used it.
func (s *Set) isStray(d Disk, at mounts.Place) bool {
	return at.OnRoot() && !s.isDefault(d.Dir()) && d.ClusterID() == "" && d.RecentUsage().Blobs == 0
}

// RefuseUnmounted deletes the stray stores of a node that is not a member, and waits for disks to be mounted in
// their place. A reinstalled machine has such stores if it has lost its /etc/fstab.
func (s *Set) RefuseUnmounted() error {
	for _, d := range s.All() {
		s.mu.Lock()
		at := s.places[absolute(d.Dir())]
		s.mu.Unlock()
		if !s.isStray(d, at) {
			continue
		}
		if err := s.deleteStray(d, at); err != nil {
			return err
		}
	}
	return nil
}

// deleteStray closes a stray store and deletes its files. It opens their directory before it checks the mounts,
// and deletes only through that descriptor, so a disk that is mounted meanwhile loses no file.
func (s *Set) deleteStray(d Disk, at mounts.Place) error {
	path := absolute(d.Dir())
	dir, err := os.OpenRoot(path)
	if err == nil {
		defer dir.Close()
	}
	if !at.SameMount(s.machine.locate(path)) {
		return cluster.EINVAL.Errorf("the disk of %s was mounted over a directory that the server is using: "+
			"unmount the disk, run the command again, and then mount the disk", path)
	}
	if err != nil {
		return err
	}
	if err := checkSameStore(dir, d); err != nil {
		return err
	}
	s.closeDisk(d)
	s.mu.Lock()
	delete(s.closedPaths, path)
	s.inventory[path] = unknownStore
	s.unavailable[path] = s.checkOwnDisk(path, at)
	s.mu.Unlock()
	s.saveInventory()
	names, _ := fs.Glob(dir.FS(), "seg-????????") // the pattern is valid
	spares, _ := fs.Glob(dir.FS(), "free-????????")
	for _, name := range slices.Concat([]string{"idx"}, names, spares, []string{"super", "probe", "LOCK"}) {
		if err := dir.RemoveAll(name); err != nil {
			return fmt.Errorf("failed to delete the unused files in %s: %w", path, err)
		}
	}
	return nil
}

// checkSameStore returns an error unless dir has the superblock of d. Another store may have been moved or copied there.
func checkSameStore(dir *os.Root, d Disk) error {
	super, err := dir.ReadFile("super")
	if err != nil {
		return err
	}
	if uuid := d.UUID(); !bytes.Contains(super, uuid[:]) {
		return cluster.EINVAL.Errorf("the files in %s have been replaced since the server started: restart the server", d.Dir())
	}
	return nil
}

// AcceptUnmounted creates a store in each listed path that seems to lack its disk and is not known to have held a store.
func (s *Set) AcceptUnmounted() {
	for _, dir := range s.Listed() {
		s.mu.Lock()
		held, err := s.inventory[absolute(dir)], s.unavailable[absolute(dir)]
		s.mu.Unlock()
		empty := errors.Is(err, errNotMounted) || errors.Is(err, segment.ErrNoStore)
		if empty && (held == "" || held == unknownStore) {
			_, _ = s.openDisk(dir, func(string, mounts.Place) error { return nil }) // Problems reports a failure.
		}
	}
}

// checkStray treats a stray store like an empty directory if the inventory expects something else in its path.
// The store would otherwise join the cluster whenever the node starts without the disk that covers it.
func (s *Set) checkStray(d Disk, at mounts.Place, mayCreate createRule) error {
	if !s.isStray(d, at) {
		return nil
	}
	path := absolute(d.Dir())
	s.mu.Lock()
	defer s.mu.Unlock()
	if held := s.inventory[path]; held == "" || s.inventory.pathOf(d.HexUUID()) != "" {
		return nil
	}
	return mayCreate(path, at)
}

// listsOnRoot reports whether a store is open on the root file system by the operator's choice,
// and not as the default store. The caller holds mu.
func (s *Set) listsOnRoot(id cluster.StoreID, r Registered) bool {
	for _, d := range s.open {
		if id != 0 && r[d.HexUUID()] == id {
			return s.places[absolute(d.Dir())].OnRoot() && !s.isDefault(d.Dir())
		}
	}
	return false
}

// isDefault reports whether dir is that of the default store.
func (s *Set) isDefault(dir string) bool {
	return SameDir(dir, filepath.Join(s.conf.Node.Data, "disk"))
}

// createUnasked is the createRule for a path that a running node opens by itself. It leaves the
// creation to Decide.
func (s *Set) createUnasked(path string, at mounts.Place) error {
	if s.inventory[path] != "" {
		return segment.ErrNoStore
	}
	if err := s.checkOwnDisk(path, at); err != nil {
		return err
	}
	return errUndecided
}

// openMounted opens, in the background, each unavailable disk whose path has got another file system.
// It tries no other, because an operator may be copying a store there.
func (s *Set) openMounted() {
	s.mu.Lock()
	tried := map[string]mounts.Place{}
	for path, err := range s.unavailable {
		if !inTransition(err) && !errors.Is(err, errUndecided) && s.isListed(path) {
			tried[path] = s.places[path]
		}
	}
	s.mu.Unlock()
	maps.DeleteFunc(tried, func(path string, at mounts.Place) bool { return at.SameMount(s.machine.locate(path)) })
	for path := range tried {
		go func() { _, _ = s.openDisk(path, s.createUnasked) }() // Problems reports a failure.
	}
}
