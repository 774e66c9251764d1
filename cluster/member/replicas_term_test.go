package member

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
)

// TestRebuiltReplicaKeepsItsTerm rebuilds a replica that has voted in a term which the
// leader has not seen. It must not follow a leader of an earlier term.
func TestRebuiltReplicaKeepsItsTerm(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		term := replicaOf(t, nodes[0], 1).Group.Stats().Term + 100
		nodes[0] = restartWith(t, nodes[0], 1, func(t *testing.T, dir string) {
			succeed(t, group.RaiseTerm(dir, group.LogWAL, term))
			succeed(t, os.WriteFile(filepath.Join(dir, replica.DamageFile), nil, 0o600))
		})
		if got := replicaOf(t, nodes[0], 1).Group.Stats().Term; got < term || !hasOldCopy(nodes[0], 1) {
			t.Fatalf("the rebuilt replica is in term %d, want at least %d", got, term)
		}
		wantEqualReplicas(t, nodes, 1)
	})
}
