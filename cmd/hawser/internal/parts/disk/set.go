package disk

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/holes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// startupWait limits how long a disk that hangs, or rebuilds its index, delays
// the node's start. The disk continues to open in the background.
const startupWait = 10 * time.Second

var (
	errOpening   = errors.New("it is still being opened")
	errUndecided = errors.New("it is empty; waiting for a quorum to confirm that it is a new disk")
	errClosing   = errors.New("the removed disk at that path is still being closed")
	errStopping  = errors.New("the node is stopping")
	errCopy      = errors.New("it holds an old copy of a disk that is in use elsewhere")
)

// Registered maps the hex UUIDs of the stores that the cluster expects on this
// node to their numbers. Removed stores are not included.
type Registered map[string]cluster.StoreID

// A Set holds the disks of a running node. A disk that is missing or cannot be
// opened is reported by Problems and does not affect the others. A Set never
// creates a store by itself in a path that may have held one. It is safe for
// concurrent use.
type Set struct {
	conf     conf.Config                 // as of the start, with the patterns expanded
	settings atomic.Pointer[conf.Config] // the latest, with the patterns expanded; stored under mu
	fs       vfs.FS                      // holds the stores; nil means the real file system
	machine  probes
	log      *slog.Logger
	changed  wait.Signal
	saving   sync.Mutex // orders the writes of the inventory; taken before mu
	adopting sync.Mutex // orders the changes of settings; taken before mu

	mu             sync.Mutex // not held during I/O, since heartbeats need it
	closed         bool
	open           []Disk
	unavailable    map[string]error        // by absolute path
	closeOnRemoval map[*segment.Store]bool // see removal.go
	closedPaths    map[string]bool         // paths whose store was closed while it was listed
	places         map[string]mounts.Place // where each path was when it was last opened or tried
	retries        map[string]openRetry    // by absolute path; see retryErring
	inventory      inventory
	written        []string // node.disks without the patterns and their matches
	mounted        []string // the latest result of matchMounted
	matchErr       error    // what is wrong with the patterns' matches
}

// probes examine the machine's file systems.
type probes struct {
	locate     func(path string) mounts.Place
	checkHoles func(path string) error
	mounts     func() (mounts.Table, error)
}

// OpenSet opens the configured disks in parallel. It fails only if a node that
// has not joined a cluster yet cannot use any of them, or if its patterns are ambiguous.
func OpenSet(c conf.Config, fsys vfs.FS, log *slog.Logger) (*Set, error) {
	if fsys != nil {
		return openSet(c, fsys, probes{
			locate:     func(string) mounts.Place { return mounts.Place{} },
			checkHoles: func(string) error { return nil },
			mounts:     func() (mounts.Table, error) { return nil, nil },
		}, log)
	}
	return openSet(c, nil, probes{mounts.Locate, holes.Check, mounts.Read}, log)
}

func openSet(c conf.Config, fsys vfs.FS, machine probes, log *slog.Logger) (*Set, error) {
	s := &Set{
		written: c.Node.Disks, fs: fsys, machine: machine, log: log, changed: wait.NewSignal(),
		unavailable: map[string]error{}, closeOnRemoval: map[*segment.Store]bool{}, closedPaths: map[string]bool{},
		places: map[string]mounts.Place{}, retries: map[string]openRetry{},
	}
	s.settings.Store(&c)
	var err error
	if s.inventory, err = readInventory(c.Node.Data); err != nil {
		log.Warn("failed to read the disk inventory; rebuilding it", "file", inventoryFile, "err", err)
	}
	_, err = os.Stat(filepath.Join(c.Node.Data, "groups"))
	fresh := errors.Is(err, fs.ErrNotExist)
	s.adopt(func(*conf.Config) {})
	c = *s.settings.Load()
	s.conf = c
	if fresh && s.matchErr != nil {
		return nil, s.matchErr
	}

	results, started := make(chan error, len(c.Node.Disks)), 0
	for i, dir := range listed(c) {
		if s.position(dir) != i {
			continue // listed twice
		}
		started++
		go func() {
			_, err := s.openDisk(dir, func(path string, at mounts.Place) error {
				switch {
				case s.inventory[path] != "":
					return segment.ErrNoStore
				case !fresh && !at.Unmounted():
					return errUndecided
				}
				return checkMounted(at)
			})
			results <- err
		}()
	}
	var failures []error
	timeout := time.After(startupWait)
	for range started {
		select {
		case err := <-results:
			if err != nil && !errors.Is(err, segment.ErrNoStore) {
				failures = append(failures, err)
			}
		case <-timeout:
			return s, nil
		}
	}
	if !fresh || started == 0 || len(failures) < started {
		return s, nil
	}
	err = errors.Join(failures...)
	remedy := "mount or create one, and make it writable for the user that hawser runs as"
	if errors.Is(err, holes.ErrKeepsSpace) {
		remedy = holes.Remedy
	}
	return nil, fmt.Errorf("no directory in node.disks is usable: %s:\n%w", remedy, err)
}

// openDisk opens the store in dir unless it is open. If there is none, it creates one if
// mayCreate allows that.
func (s *Set) openDisk(dir string, mayCreate createRule) (Disk, error) {
	path := absolute(dir)
	d, err := s.claim(path)
	if err != nil || d.Store != nil {
		return d, err
	}
	at := s.machine.locate(path) // first, so that openMounted notices a mount that the open has missed
	progress := new(segment.Progress)
	s.mu.Lock()
	s.places[path] = at
	s.unavailable[path] = openingError{set: s, progress: progress}
	s.mu.Unlock()
	d, err = open(s.settings.Load, s.fs, dir, s.log, progress, false)
	if errors.Is(err, segment.ErrNoStore) {
		s.mu.Lock()
		err = mayCreate(path, at)
		s.mu.Unlock()
		if err == nil {
			err = s.checkMatched(path)
		}
		if err == nil && s.settings.Load().Store.RequireHoles {
			err = s.machine.checkHoles(path)
		}
		if err == nil {
			s.log.Info("setting up a new disk", event.Disk.Attr(), "disk", path)
			d, err = open(s.settings.Load, s.fs, dir, s.log, progress, true)
		}
	} else if err == nil {
		if err = s.checkStray(d, at, mayCreate); err != nil {
			err = errors.Join(err, d.Close())
		}
	}
	if err == nil {
		if err = s.publish(path, d); err != nil {
			err = errors.Join(err, d.Close())
		}
	}
	if !errors.Is(err, errStopping) {
		s.saveInventory()
	}
	if err != nil && !errors.Is(err, errCopy) {
		s.mu.Lock()
		s.unavailable[path] = err
		s.mu.Unlock()
		if !errors.Is(err, errUndecided) {
			s.log.Error("disk is unavailable; continuing without it (see `hawser status`)", event.Disk.Attr(), "disk", path, "err", err)
		}
	}
	s.changed.Notify()
	return d, err
}

// claim returns the open disk at path, or else reserves the path for the caller.
func (s *Set) claim(path string) (Disk, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch i := Find(s.open, path); {
	case s.closed:
		return Disk{}, errStopping
	case i >= 0:
		return s.open[i], nil
	case inTransition(s.unavailable[path]):
		return Disk{}, s.unavailable[path]
	}
	s.unavailable[path] = errOpening
	return Disk{}, nil
}

// inTransition reports whether a disk is unavailable because it is being opened or closed.
func inTransition(err error) bool { return errors.Is(err, errOpening) || errors.Is(err, errClosing) }

// publish adds an opened disk to the set.
func (s *Set) publish(path string, d Disk) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errStopping
	}
	delete(s.unavailable, path)
	delete(s.closedPaths, path)
	delete(s.retries, path)
	switch twin := slices.IndexFunc(s.open, func(o Disk) bool { return o.UUID() == d.UUID() }); {
	case twin >= 0 && !s.isListed(path):
		s.inventory[path] = unknownStore
		return errCopy
	case twin >= 0 && s.closeOnRemoval[s.open[twin].Store]: // the cluster already uses the other
		return fmt.Errorf("it holds a copy of the disk in %s, which is in use: to move a disk, copy it while the server is stopped", s.open[twin].Dir())
	}
	s.inventory.record(path, d.HexUUID())
	s.open = append(s.open, d)
	slices.SortStableFunc(s.open, func(a, b Disk) int { return s.position(a.Dir()) - s.position(b.Dir()) })
	return nil
}

// position returns the index of dir in node.disks. Disks added later come last.
func (s *Set) position(dir string) int {
	for i, configured := range s.conf.Node.Disks {
		if absolute(configured) == absolute(dir) {
			return i
		}
	}
	return len(s.conf.Node.Disks)
}

// saveInventory only logs a failure: Decide also protects a path without a record.
func (s *Set) saveInventory() {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	v := maps.Clone(s.inventory)
	s.mu.Unlock()
	if err := v.write(s.conf.Node.Data); err != nil {
		s.log.Warn("failed to save the disk inventory", "file", inventoryFile, "err", err)
	}
}

// missing returns the registered stores that are not open and may belong at
// path. The caller holds mu.
func (s *Set) missing(path string, r Registered) (ids []cluster.StoreID) {
	if id, ok := r[s.inventory[path]]; ok {
		return []cluster.StoreID{id}
	}
	for uuid, id := range r {
		if s.inventory.pathOf(uuid) == "" {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Undecided returns the empty directories that wait for Decide.
func (s *Set) Undecided() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(s.Listed(), func(dir string) bool {
		return !errors.Is(s.unavailable[absolute(dir)], errUndecided)
	})
}

// Decide creates stores in the empty directories that the inventory does not
// list, provided that it lists every registered store. Otherwise, as on the first
// start after an upgrade with a disk unmounted, they need Add. So does one on
// the root file system, except for the default store. r must be current.
func (s *Set) Decide(r Registered) {
	for _, dir := range s.Undecided() {
		_, _ = s.openDisk(dir, func(path string, at mounts.Place) error { // Problems reports a failure
			switch {
			case len(s.missing(path, r)) > 0:
				s.inventory.record(path, unknownStore)
				return segment.ErrNoStore
			case s.isDefault(path):
				return checkMounted(at)
			}
			return s.checkOwnDisk(path, at)
		})
	}
}

// An Addition is an operator's request for a disk.
type Addition struct {
	Dir string
	// Replaces must name the registered store that is missing from Dir, if there is one.
	Replaces cluster.StoreID
	// Unmounted allows a new store in a directory that seems to lack its disk.
	Unmounted bool
}

// Add opens or creates a store, and updates its class. r must be current.
func (s *Set) Add(a Addition, r Registered) (Disk, error) {
	dir, replaces := a.Dir, a.Replaces
	rule := func(path string, at mounts.Place) error {
		switch ids := s.missing(path, r); {
		case s.inventory[path] != "" && len(ids) > 0 && !slices.Contains(ids, replaces):
			return segment.ErrNoStore
		case a.Unmounted:
			return nil
		case s.listsOnRoot(replaces, r):
			return checkMounted(at)
		}
		return s.checkOwnDisk(path, at)
	}
	d, err := s.openDisk(dir, rule)
	// The node may have begun to open the disk by itself when that was mounted.
	for deadline := time.Now().Add(startupWait); inTransition(err) && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
		d, err = s.openDisk(dir, rule)
	}
	s.updateClass(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		return Disk{}, s.explain(absolute(dir), err, r)
	}
	if id, ok := r[d.HexUUID()]; ok && d.hidden() {
		return Disk{}, cluster.EINVAL.Errorf("disk %d is still open in %s, but that path now leads to another file system: "+
			"mount that disk there again or, if a new disk has taken its place, run `hawser disk remove %[1]d` and then `hawser disk add %[2]s`", id, dir)
	}
	if replaces != 0 && r[d.HexUUID()] == replaces && d.Failed() == nil {
		return Disk{}, cluster.EINVAL.Errorf("%s holds disk %d itself, which stays in use: name the directory of the new disk", dir, replaces)
	}
	return d, nil
}

// explain adds the remedy to the reason why a disk is unavailable. The caller holds mu.
func (s *Set) explain(path string, err error, r Registered) error {
	ids := s.missing(path, r)
	switch {
	case inTransition(err), errors.Is(err, errUndecided), errors.Is(err, errStopping), errors.Is(err, errUnmatched):
		return fmt.Errorf("disk %s is not in use: %w", path, err)
	case errors.Is(err, errNotMounted):
		return fmt.Errorf("disk %s is not in use, because %w; mount the disk and run `%s`, or add --allow-unmounted to keep data there anyway", path, err, addCommand(path, ids))
	case errors.Is(err, holes.ErrKeepsSpace):
		return fmt.Errorf("disk %s is not in use: %w; %s, and run `%s`", path, err, holes.Remedy, addCommand(path, ids))
	case !errors.Is(err, segment.ErrNoStore):
		return fmt.Errorf("failed to open disk %s: %w; fix the cause, then run `hawser disk add %[1]s`", path, err)
	case len(ids) == 0:
		return fmt.Errorf("disk %s is empty, but may be the mount point of a disk: check that a disk is mounted there, then run `hawser disk add %[1]s`", path)
	}
	what, arg := fmt.Sprintf("disk %d is", ids[0]), fmt.Sprint(uint32(ids[0]))
	if len(ids) > 1 {
		what, arg = fmt.Sprintf("disks %d are", ids), "DISK"
	}
	return fmt.Errorf("%[1]s is empty and %[2]s missing: mount the disk and run `hawser disk add %[1]s`, or, if this is a new disk, run `hawser disk replace %[3]s %[1]s`", path, what, arg)
}

// addCommand returns the command that creates a store in a path from which some stores are missing.
func addCommand(path string, missing []cluster.StoreID) string {
	if len(missing) == 1 {
		return fmt.Sprintf("hawser disk replace %d %s", missing[0], path)
	}
	return "hawser disk add " + path
}

// Problems describes each disk that is unavailable.
func (s *Set) Problems(r Registered) (problems []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.matchErr != nil {
		problems = strings.Split(s.matchErr.Error(), "\n")
	}
	for _, path := range slices.Sorted(maps.Keys(s.unavailable)) {
		if err := s.unavailable[path]; !errors.Is(err, errClosing) {
			problems = append(problems, s.explain(path, err, r).Error())
		}
	}
	for _, d := range s.open {
		if d.Rebuilding() {
			problems = append(problems, fmt.Sprintf("disk %s is rebuilding its corrupt index and will return to service by itself%s", d.Dir(), s.describeLoad(d.progress)))
		}
		if d.hidden() {
			problems = append(problems, fmt.Sprintf("disk %s is not in use, because its path now leads to another file system: "+
				"unmount what covers the disk, or mount the disk again", d.Dir()))
		}
		if problem := s.unlistedProblem(d, r); problem != "" {
			problems = append(problems, problem)
		}
	}
	return problems
}

// Path returns where the store with a hex UUID was last seen on this node, or "".
func (s *Set) Path(uuid string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inventory.pathOf(uuid)
}

// All returns the open disks, in the order of the configuration.
func (s *Set) All() []Disk {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.open)
}

// Unresponsive describes a disk that hangs, or returns "".
func (s *Set) Unresponsive() string {
	for _, d := range s.All() {
		if err := d.Unresponsive(); err != nil {
			return fmt.Sprintf("disk %s: %v", d.Dir(), err)
		}
	}
	return ""
}

// Changed signals its one receiver that All or Undecided may have changed.
func (s *Set) Changed() <-chan struct{} { return s.changed }

// Close closes the disks. It does not wait for a disk that is still opening,
// which is closed as soon as it is open.
func (s *Set) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	return CloseAll(s.All())
}

// HexUUID returns the store's UUID as heartbeats and status show it.
func (d Disk) HexUUID() string {
	uuid := d.UUID()
	return hex.EncodeToString(uuid[:])
}

func absolute(dir string) string {
	if path, err := filepath.Abs(dir); err == nil {
		return path
	}
	return dir
}
