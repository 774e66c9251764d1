package systest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// soakFill returns the percentage in HAWSER_SOAK_FILL, or 0 for an empty cluster.
func soakFill(t *testing.T) int {
	percent, err := strconv.Atoi(cmp.Or(os.Getenv("HAWSER_SOAK_FILL"), "0"))
	if err != nil || percent < 0 || percent > 85 {
		t.Fatalf("HAWSER_SOAK_FILL must be a number from 0 to 85, not %q", os.Getenv("HAWSER_SOAK_FILL"))
	}
	return percent
}

const (
	// workloadPercent is the part of the first disks that the clients' workloads take.
	workloadPercent = 2
	// datasetPause is the pause between two datasets of a client during the events.
	datasetPause = 8 * time.Second
)

// A fillClass is a directory for datasets, with the bytes that each byte of them takes on the disks.
type fillClass struct {
	dir      string
	overhead float64
}

// fillClasses get datasets in turns. A fifth of the space has data that one node's absence endangers. Its
// repair therefore begins even in a full cluster, and leaves the returning node emptier than the others.
var fillClasses = []fillClass{
	{"/main/copied", 3},
	{"/coded/wide", 2},
	{"/thin/coded", 1.5},
	{"/main/copied", 3},
	{"/coded/wide", 2},
	{"/thin/copied", 2},
	{"/main/copied", 3},
	{"/coded/wide", 2},
}

// A fillShape is the number and size of the files in each subdirectory of a dataset.
type fillShape struct{ files, size int }

// fillSubdirs is the number of subdirectories of a dataset.
const fillSubdirs = 4

// fillShapes are used in turns. The small files are packed.
var fillShapes = []fillShape{{1, 8 << 20}, {8, 1 << 20}, {1, 8 << 20}, {2, 4 << 20}, {10, 30_000}}

// A soakDataset is a directory of files that no workload changes.
type soakDataset struct {
	path string // begins with the volume
	fillShape
	diskBytes int64
}

// arguments returns the dataset as the work program takes it.
func (d soakDataset) arguments() string {
	return fmt.Sprintf("/mnt/nfs%s %d %d %d", d.path, fillSubdirs, d.files, d.size)
}

func (d soakDataset) filePaths() (paths []string) {
	for i := range fillSubdirs * d.files {
		paths = append(paths, fmt.Sprintf("%s/%03d/%05d", d.path, i%fillSubdirs, i/fillSubdirs))
	}
	return paths
}

// A ledger lists the datasets, and so knows how much space the data needs without asking the cluster.
type ledger struct {
	mu       sync.Mutex
	datasets []soakDataset // the oldest first
	begun    int
	coming   int64 // the space of the datasets that are being written
	// other is the space of everything else: the workloads' files, and the disks' own records.
	other int64
	// refused has the times at which a dataset got ENOSPC. removed counts the datasets that were replaced.
	refused []time.Time
	removed int
}

// next returns a dataset that has not been written yet.
func (l *ledger) next() soakDataset {
	l.mu.Lock()
	defer l.mu.Unlock()
	class := fillClasses[l.begun%len(fillClasses)]
	shape := fillShapes[l.begun%len(fillShapes)]
	l.begun++
	bytes := float64(fillSubdirs * shape.files * shape.size)
	d := soakDataset{path: path.Join(class.dir, strconv.Itoa(l.begun)), fillShape: shape, diskBytes: int64(class.overhead * bytes)}
	l.coming += d.diskBytes
	return d
}

// finish ends the writing of a dataset that next has returned.
func (l *ledger) finish(d soakDataset, isWritten bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.coming -= d.diskBytes
	if isWritten {
		l.datasets = append(l.datasets, d)
	}
}

func (l *ledger) noteRefusal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused = append(l.refused, time.Now())
}

func (l *ledger) takeOldest() soakDataset {
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest := l.datasets[0]
	l.datasets = l.datasets[1:]
	l.removed++
	return oldest
}

func (l *ledger) list() []soakDataset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.datasets)
}

// needed returns the space that the data needs on the disks.
func (l *ledger) needed() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	bytes := l.other + l.coming
	for _, d := range l.datasets {
		bytes += d.diskBytes
	}
	return bytes
}

// capacity returns the capacity of all members' disks.
func (s *soak) capacity() (bytes int64) {
	for _, n := range s.live() {
		for _, d := range s.disksOf(n) {
			bytes += d.capacity.Load()
		}
	}
	return bytes
}

// lacksData reports whether the data needs less than s.fill percent of the disks.
func (s *soak) lacksData() bool { return 100*s.ledger.needed() < int64(s.fill)*s.capacity() }

// fillDisks creates the volumes of fillClasses, and has all clients write the first datasets.
func (s *soak) fillDisks() {
	if s.fill == 0 {
		return
	}
	s.c.must(1, "volume", "create", "coded", "--ec", "2+2")
	s.c.must(1, "volume", "create", "thin", "--copies", "2")
	for _, k := range s.clients {
		k.run(time.Minute, "until test -d /mnt/nfs/coded -a -d /mnt/nfs/thin; do ls /mnt/nfs >/dev/null; sleep 1; done")
	}
	s.clients[0].run(time.Minute, "cd /mnt/nfs; mkdir main/copied coded/wide thin/coded thin/copied")
	s.c.must(1, "class", "set", "/thin/coded", "ec=2+1")
	err := s.onAllClients(func(k *soakClient) (err error) {
		for err == nil && s.sampleRoom().percent() < float64(s.fill-workloadPercent) {
			err = s.writeDataset(k)
		}
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.ledger.other = s.sampleRoom().used - s.ledger.needed() + s.capacity()*workloadPercent/100
	s.log("%d datasets fill the disks: %v", len(s.ledger.list()), s.sampleRoom())
}

// onAllClients calls do for all clients at once, and waits for it.
func (s *soak) onAllClients(do func(*soakClient) error) error {
	errs := make([]error, len(s.clients))
	var wg sync.WaitGroup
	for i, k := range s.clients {
		wg.Go(func() { errs[i] = do(k) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (s *soak) writeDataset(k *soakClient) error {
	_, work := s.c.workProgram()
	d := s.ledger.next()
	_, err := k.tryQuietly(2*recoveryLimit, work+" dataset-write "+d.arguments())
	s.ledger.finish(d, err == nil)
	if err != nil {
		return errors.Join(err, s.removeDataset(k, d))
	}
	return nil
}

func (s *soak) removeDataset(k *soakClient, d soakDataset) error {
	_, err := k.tryQuietly(2*recoveryLimit, "rm -rf /mnt/nfs"+d.path)
	return err
}

// keepFilled has a client write datasets as the cluster grows, until done is closed. The last client also replaces
// the oldest dataset again and again, like a job with checkpoints. It stops that at the first crash, after which
// removed files keep their space.
func (s *soak) keepFilled(k *soakClient, done <-chan struct{}) error {
	replaces := k == s.clients[len(s.clients)-1]
	for s.fill > 0 {
		if replaces && !s.lacksData() && !s.hasCrashed.Load() {
			if err := s.removeDataset(k, s.ledger.takeOldest()); err != nil {
				return err
			}
		}
		if s.lacksData() {
			err := s.writeDataset(k)
			if err != nil && !strings.Contains(err.Error(), "no space left on device") {
				return err
			}
			if err != nil {
				s.log("a dataset got ENOSPC")
				s.ledger.noteRefusal()
			}
		}
		select {
		case <-done:
			return nil
		case <-time.After(datasetPause):
		}
	}
	return nil
}

// verifyFill reads the datasets.
func (s *soak) verifyFill() {
	_, work := s.c.workProgram()
	var script strings.Builder
	for _, d := range s.ledger.list() {
		fmt.Fprintf(&script, "%s dataset-read %s 4 0\n", work, d.arguments())
	}
	s.clients[1].run(30*time.Minute, fresh+script.String())
}
