package lint

import (
	"os/exec"
	"strings"
	"testing"
)

// goList runs `go list` in the main module, and returns its output.
func goList(t *testing.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	list := exec.CommandContext(t.Context(), "go", append([]string{"list"}, args...)...)
	list.Dir = "../.."
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v: %s", err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// wantReviewed checks that the build uses the version of a library against whose source Hawser was
// checked, without a replacement. checklist is the file that lists what to check.
func wantReviewed(t *testing.T, library, version, checklist string) {
	t.Helper()
	const format = "{{.Version}}{{with .Replace}} replaced by {{.Path}} {{.Version}}{{end}}"
	if got := goList(t, "-m", "-f", format, library); got != version {
		t.Errorf("the build uses %s %s, but only %s was reviewed: check the assumptions in %s", library, got, version, checklist)
	}
}

// TestRaftVersionIsReviewed pins hashicorp/raft, because the safety arguments of cluster/group depend on its internals.
func TestRaftVersionIsReviewed(t *testing.T) {
	wantReviewed(t, "github.com/hashicorp/raft", "v1.7.3", "cluster/group/doc.go")
}

// TestPebbleVersionIsReviewed pins Pebble, because the safety arguments of datastore/segment and cluster/fsm depend on its internals.
func TestPebbleVersionIsReviewed(t *testing.T) {
	wantReviewed(t, "github.com/cockroachdb/pebble/v2", "v2.1.7", "cluster/fsm/doc.go")
}
