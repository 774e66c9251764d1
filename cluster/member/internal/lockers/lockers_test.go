package lockers

import (
	"testing"
	"time"
)

// TestReportOutlastsItsFrontEnd merges a report each second. Empty reports must name the host with the longest delay until that ends.
func TestReportOutlastsItsFrontEnd(t *testing.T) {
	var recent Recent
	for second, step := range []struct {
		hosts, want string
		delay       time.Duration
	}{
		{},
		{hosts: "a", delay: 3 * time.Second, want: "a"},
		{hosts: "b", delay: time.Second, want: "b"},
		{want: "a"},
		{},
	} {
		if got := recent.Merge(step.hosts, step.delay, time.Unix(int64(second), 0)); got != step.want {
			t.Errorf("after %d s, got %q, want %q", second, got, step.want)
		}
	}
}
