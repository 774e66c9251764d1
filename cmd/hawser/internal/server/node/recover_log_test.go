package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
)

// TestRecoverOnlyNode: a single node can be recovered if, and only if, one of its
// Raft logs is damaged.
func TestRecoverOnlyNode(t *testing.T) {
	t.Parallel()
	x := startCluster(t, 1, nil)
	x.nodes[0].stop()
	c := x.confs[0]
	table := filepath.Join(c.Node.Data, "groups/0/log/wal/wal-meta.db")
	data, err := os.ReadFile(table)
	if err != nil {
		t.Fatal(err)
	}
	clear(data[:512])
	if err := os.WriteFile(table, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := offline.Recover(within(t), c, goOn); err != nil {
		t.Fatal(err)
	}
	if err := offline.Recover(within(t), c, goOn); err == nil || !strings.Contains(err.Error(), "nothing to recover") {
		t.Fatalf("second recovery: got %v, want a refusal", err)
	}
}
