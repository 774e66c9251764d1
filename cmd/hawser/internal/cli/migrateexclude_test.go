package cli

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// TestDroppedExclusions rewrites the patterns of a pass. Only a pattern that had the earlier meaning, and is rewritten
// as the server advises, counts as kept.
func TestDroppedExclusions(t *testing.T) {
	patterns := []string{"/a/tmp", "**/b/tmp", "/core", "*.o"}
	for earlier, want := range map[bool]string{true: "[core gone]", false: "[a/tmp b/tmp core gone]"} {
		last := api.Migration{
			EarlierPatterns: earlier,
			Exclude:         []string{"a/tmp", "b/tmp", "core", "*.o", "gone"},
		}
		if got := fmt.Sprint(droppedExclusions(last, patterns)); got != want {
			t.Errorf("with earlier patterns %v: got %s, want %s", earlier, got, want)
		}
	}
}
