package member

import (
	"testing"
	"time"
)

func TestReconcileBackoff(t *testing.T) {
	var b reconcileBackoff
	now := time.Unix(1, 0)
	for _, applied := range []appliedIndexes{{}, {registry: 1}, {registry: 1, volume: 1}} {
		got := ""
		for range 16 {
			got += map[bool]string{true: "x", false: "."}[b.due(now, applied)]
			now = now.Add(idleAfter / 5)
		}
		if want := "xxxxx....x....x."; got != want {
			t.Errorf("visits at %+v: got %s, want %s", applied, got, want)
		}
	}
}
