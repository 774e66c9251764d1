package systest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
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
