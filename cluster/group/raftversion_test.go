package group

import (
	"os/exec"
	"strings"
	"testing"
)

// reviewedRaft is the version of hashicorp/raft against whose source this package was checked.
const reviewedRaft = "v1.7.3"

// TestRaftVersionIsReviewed asks the go command which hashicorp/raft the build uses. It must be the
// reviewed version, without a replacement, because the safety arguments of this package depend on
// the library's internals.
func TestRaftVersionIsReviewed(t *testing.T) {
	const format = "{{.Version}}{{with .Replace}} replaced by {{.Path}} {{.Version}}{{end}}"
	var stderr strings.Builder
	list := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", format, "github.com/hashicorp/raft")
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v: %s", err, &stderr)
	}
	if got := strings.TrimSpace(string(out)); got != reviewedRaft {
		t.Errorf("the build uses hashicorp/raft %s, but only %s was reviewed: follow %q in docs/contributing.md",
			got, reviewedRaft, "Upgrading hashicorp/raft")
	}
}
