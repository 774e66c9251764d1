package member

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/tools/loopback"
)

// The node runs in a child process, twice: a restart must not get past the command either.
func TestUnknownCommandStopsNode(t *testing.T) {
	if dir := os.Getenv("HAWSER_TEST_NODE_DIR"); dir != "" {
		simulate(t, func(t *testing.T) {
			n, ctx := startNode(t, "n1", dir, loopback.Any()), within(t, time.Minute)
			if !n.Member() {
				t.Log(n.Init(ctx, "test", cluster.Class{Copies: 1}))
				t.Log(n.groups.propose0(ctx, &registry.RaiseLevel{Level: cluster.NewestLevel + 1}))
			}
			t.Log(n.Ready(ctx))
		})
		return
	}
	dir := t.TempDir()
	for run := range 2 {
		child := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "HAWSER_TEST_NODE_DIR="+dir, "HAWSER_TEST_LOG=1")
		out, err := child.CombinedOutput()
		if child.ProcessState.ExitCode() != 1 || !strings.Contains(string(out), "written by a newer release") {
			t.Fatalf("run %d: got %v, want exit status 1 and the reason:\n%s", run, err, out)
		}
	}
}

func TestGoldenIdentity(t *testing.T) {
	checkGoldenIdentity(t, "../../testdata/golden/v2", cluster.Level2)
	checkGoldenIdentity(t, goldenV3, cluster.Level3)
}

const goldenV3 = "../../testdata/golden/v3"

// The stored key must still decrypt the CA's key and match the trust record.
func TestGoldenCredentials(t *testing.T) {
	s, err := PeerSecurity(goldenV3, "n1")
	if err != nil || s == nil || s.Mode() != cluster.TLSRequired {
		t.Fatalf("got %v, %v; want the credentials of a secure cluster", s, err)
	}
	cert, err := s.Certificate()
	succeed(t, err)
	succeed(t, s.Verify(cert.Leaf))
	succeed(t, s.Authorize(cert.Leaf))
}

func checkGoldenIdentity(t *testing.T, golden string, level cluster.Level) {
	t.Helper()
	want, err := os.ReadFile(filepath.Join(golden, "node.json"))
	if err != nil {
		t.Fatal(err)
	}
	id, err := loadIdentity(golden, "n1")
	if err != nil || id.Level != level || id.Required != level {
		t.Fatalf("got %+v, %v; want level %d", id, err, level)
	}
	dir := t.TempDir()
	if err := id.save(dir); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "node.json")); err != nil || string(got) != string(want) {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
