package systest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A release is a commit that counts as released, and its newest feature level.
type release struct {
	name   string
	commit string
	level  int
}

var (
	release05       = release{"0.5", "05f42ff19eee0371115b60e29c33eff6a410c0b2", 8}
	release07       = release{"0.7", "a3df716f2224ebdb3f4072751fbdd0c42bab4889", 10}
	previousRelease = release{"0.8", "037e7c4a9f7c4d0c26558311f08699f785dfbb0c", 11}

	releases = []release{
		{"0.1", "74141295ad98524e9a09b0a98e0c1467268c3826", 1},
		{"0.2", "f15564cf5e0cf496c5c98a57faae2801c462f874", 5},
		{"0.3", "50a3365e5f78dc06000d8d62aae22fd7547f53f4", 6},
		{"0.4", "b18c3c956276db0a39ae9a294e9d2123505f1792", 7},
		release05,
		{"0.6", "4ea3aa2828ad7636d0cfa7ee0bdd5dcf2b497d07", 9},
		release07, previousRelease,
	}
)

const newestLevel = int(cluster.NewestLevel)

// building lets one test at a time build a release, so that each release is compiled once.
var building sync.Mutex

// build builds the release from the repository's history, beside the program under test.
func (r release) build(t *testing.T) string {
	t.Helper()
	needKernels(t)
	building.Lock()
	defer building.Unlock()
	binary := hawser + "-" + r.name
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	dir := t.TempDir()
	if out, err := exec.Command("git", "-C", "../..", "archive", "-o", filepath.Join(dir, "source.tar"), r.commit).CombinedOutput(); err != nil {
		testtier.Missing(t, fmt.Sprintf("commit %s in the git history (%v: %s)", r.commit, err, out))
	}
	build := exec.Command("sh", "-c", `tar xf source.tar && go build -buildvcs=false -o "$0" ./cmd/hawser`, binary)
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building commit %s: %v\n%s", r.commit, err, out)
	}
	return binary
}

// withBinary prepares nodes to run another program than the one under test.
func withBinary(t *testing.T, binary string) func(dir string) {
	return func(dir string) {
		if err := os.Symlink(binary, filepath.Join(dir, "hawser")); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitReleasedVoters waits until node 1 of a new cluster sees some voters in group 0 and in main.
// Up to release 0.6, neither a join nor health waits for them.
func (c *testCluster) awaitReleasedVoters(inGroup0, inMain int) {
	c.t.Helper()
	c.wait(testtier.Guard, "the voters", func() error {
		s, err := c.status(1)
		if err != nil {
			return err
		}
		voters := map[uint32]int{}
		for _, g := range s.Cluster.Groups {
			for _, m := range g.Members {
				if m.Voter {
					voters[g.ID]++
				}
			}
		}
		if voters[0] != inGroup0 || voters[1] != inMain {
			return fmt.Errorf("the groups have %v voters", voters)
		}
		return nil
	})
}
