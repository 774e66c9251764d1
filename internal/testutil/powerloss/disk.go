package powerloss

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

var (
	mu    sync.Mutex // guards all disks
	disks = map[*Disk]struct{}{}
)

// A Disk knows what is durable in a directory tree. It is safe for concurrent use.
type Disk struct {
	dir  string
	tree *tree
	rng  *rand.Rand
	err  error // of recording a sync

	off       bool
	countdown int // syncs until the power fails, if it is positive
	tripped   func()
}

// Watch begins to watch a directory. All that it holds now counts as durable. The seed
// determines what survives a power cut. The error is errors.ErrUnsupported if the kernel
// does not report syncs.
func Watch(dir string, seed uint64) (*Disk, error) {
	if err := start(); err != nil {
		return nil, err
	}
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	t, err := readTree(dir)
	if err != nil {
		return nil, err
	}
	d := &Disk{dir: dir, tree: t, rng: rand.New(rand.NewPCG(seed, 0))}
	mu.Lock()
	defer mu.Unlock()
	disks[d] = struct{}{}
	return d, nil
}

// Close stops watching.
func (d *Disk) Close() {
	mu.Lock()
	defer mu.Unlock()
	delete(disks, d)
	d.tree.close()
}

// recordSync is called before a descriptor of this process is synced.
func recordSync(fd int) {
	mu.Lock()
	defer mu.Unlock()
	if len(disks) == 0 {
		return
	}
	link := "/proc/self/fd/" + strconv.Itoa(fd)
	path, err := os.Readlink(link)
	if err != nil {
		return // the sync fails too
	}
	for d := range disks {
		if !d.off && strings.HasPrefix(path+"/", d.dir+"/") {
			d.sync(link)
		}
	}
}

func (d *Disk) sync(path string) {
	d.countdown--
	if d.countdown != 0 {
		d.err = errors.Join(d.err, d.tree.sync(path))
		return
	}
	d.tripped()
	d.cut(false) // other threads may be renaming files
}

// CutBeforeSync makes the power fail just before the nth sync from now. Then tripped is called,
// outside of any synctest bubble. It must keep the program from having any more effects,
// because this sync and all later ones seem to succeed.
func (d *Disk) CutBeforeSync(n int, tripped func()) {
	mu.Lock()
	defer mu.Unlock()
	d.countdown, d.tripped = n, tripped
}

// cut ends the recording. In half of the cases, some of what was not synced survives: random
// sectors, and perhaps all names, as after a commit of the file system's journal.
func (d *Disk) cut(idle bool) {
	d.off = true
	if d.rng.IntN(2) == 0 {
		return
	}
	if idle && d.rng.IntN(2) == 0 {
		d.err = errors.Join(d.err, d.tree.root.walk(d.tree.list))
	}
	d.err = errors.Join(d.err, d.tree.root.walk(func(n *inode) error { return n.tear(d.rng) }))
}

// Cut cuts the power, unless it has already failed, and writes what survives to an empty
// directory. Nothing may change the watched directory during the call.
func (d *Disk) Cut(to string) error {
	mu.Lock()
	defer mu.Unlock()
	if !d.off {
		d.cut(true)
	}
	return errors.Join(d.err, d.tree.root.write(to))
}

// Copy copies a directory tree, synced or not, to an empty directory. Space that is only
// allocated at the end of a file costs nothing.
func Copy(from, to string) error {
	t, err := readTree(from)
	if err != nil {
		return err
	}
	defer t.close()
	return t.root.write(to)
}
