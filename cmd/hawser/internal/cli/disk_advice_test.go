package cli

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// TestForcedRemovalKeepsDirectory checks that only a removal without consequences lets the operator
// erase the store's directory.
func TestForcedRemovalKeepsDirectory(t *testing.T) {
	for _, reasons := range [][]string{nil, {"a copy"}} {
		var out strings.Builder
		writeRemoved(&out, 4, api.Consequences{Node: "n1", Path: "/disk1", Reasons: reasons})
		if strings.Contains(out.String(), "erase") != (reasons == nil) {
			t.Errorf("with the consequences %q: %s", reasons, out.String())
		}
	}
}
