package parse

import (
	"testing"
	"time"
)

func TestFormatAge(t *testing.T) {
	for d, want := range map[time.Duration]string{48 * time.Hour: "2d", 36 * time.Hour: "36h", 90 * time.Minute: "90m", 90 * time.Second: "1m30s"} {
		if got := FormatAge(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}
