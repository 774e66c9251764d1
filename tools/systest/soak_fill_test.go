package systest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// soakFill returns the percentage in HAWSER_SOAK_FILL, or 0 for an empty cluster.
func soakFill(t *testing.T) int {
	percent, err := strconv.Atoi(cmp.Or(os.Getenv("HAWSER_SOAK_FILL"), "0"))
	if err != nil || percent < 0 || percent > 85 {
		t.Fatalf("HAWSER_SOAK_FILL must be a number from 0 to 85, not %q", os.Getenv("HAWSER_SOAK_FILL"))
	}
	return percent
}

// fillShapes are the arguments SUBDIRS FILES BYTES of the datasets that fill the cluster in turns.
// The small files are packed.
var fillShapes = []string{"4 4 8388608", "4 16 1048576", "4 4 8388608", "4 20 30000"}

// fillDisks writes datasets until the disks are s.fill percent full. The first half of that space
// is erasure-coded, and the rest has three copies. No workload changes these datasets.
func (s *soak) fillDisks() {
	if s.fill == 0 {
		return
	}
	_, work := s.c.workProgram()
	writer := s.clients[0]
	writer.run(time.Minute, "mkdir /mnt/nfs/main/coded /mnt/nfs/main/copied")
	s.c.must(1, "class", "set", "/main/coded", "ec=2+1")
	for used := s.usedPercent(); used < float64(s.fill); used = s.usedPercent() {
		directory := "copied"
		if used < float64(s.fill)/2 {
			directory = "coded"
		}
		n := len(s.datasets)
		dataset := fmt.Sprintf("/mnt/nfs/main/%s/%d %s", directory, n, fillShapes[n%len(fillShapes)])
		writer.run(5*time.Minute, work+" dataset-write "+dataset)
		s.datasets = append(s.datasets, dataset)
	}
	s.log("%d datasets fill the disks to %.1f%%", len(s.datasets), s.usedPercent())
}

// verifyFill reads the datasets of fillDisks on a client that has not written them.
func (s *soak) verifyFill() {
	if s.fill == 0 {
		return
	}
	s.reportRoom()
	_, work := s.c.workProgram()
	for _, dataset := range s.datasets {
		s.clients[1].run(5*time.Minute, work+" dataset-read "+dataset+" 4 0")
	}
	s.log("the disks are %.1f%% full", s.usedPercent())
}

// usedPercent returns the mean fill of the disks.
func (s *soak) usedPercent() float64 {
	out, err := s.adminOnce("df", "-o", "json")
	if err != nil {
		s.t.Fatal(err)
	}
	var space struct {
		Disks struct{ Total, Used float64 }
	}
	if err := json.Unmarshal([]byte(out), &space); err != nil {
		s.t.Fatal(err)
	}
	return 100 * space.Disks.Used / space.Disks.Total
}

// watchRoom records the times at which a filled cluster has no room for three copies. Repairs and
// drains fill disks almost to the clients' mark, and the clients soon use the rest of so small a disk.
// A node that is sick or being drained does not count.
func (s *soak) watchRoom() {
	if s.fill == 0 {
		return
	}
	withRoom := 0
	for _, n := range s.usableNodes() {
		if !s.isBeingPlaced(n) && slices.ContainsFunc(s.disksOf(n), (*soakDisk).hasRoom) {
			withRoom++
		}
	}
	if withRoom >= 3 {
		return
	}
	now := time.Now()
	if last := len(s.short) - 1; last >= 0 && now.Before(s.short[last].to) {
		s.short[last].to = now.Add(freeSpaceDelay)
		return
	}
	s.short = append(s.short, window{from: now, to: now.Add(freeSpaceDelay)})
}

// hasRoom reports whether the file system has space for two blobs below store.high_water.
// The store may have more, in the space that it has preallocated.
func (d *soakDisk) hasRoom() bool {
	var st unix.Statfs_t
	if err := unix.Statfs(d.mount, &st); err != nil {
		return false
	}
	size, free := int64(st.Blocks)*st.Bsize, int64(st.Bavail)*st.Bsize
	if size > diskSize {
		return false // the disk is being replaced, and this is the file system below the mount point
	}
	aboveMark := (size - diskReserve) * 8 / 100
	return free >= diskReserve+aboveMark+8<<20
}

// reportRoom logs for how long the cluster had no room.
func (s *soak) reportRoom() {
	var total time.Duration
	for _, w := range s.short {
		total += w.to.Sub(w.from)
	}
	s.log("ENOSPC was allowed for %v, in %d periods in which fewer than three nodes had room", total.Round(time.Second), len(s.short))
}
