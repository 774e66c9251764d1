package systest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// slowWarnings tell only that something was slow, which a busy machine causes.
	slowWarnings = regexp.MustCompile(`slow operation|far slower than its peers|is slow|writes stalled|requests are stuck`)
	// stallWarnings tell that a node was silent for seconds. That is a fault, and any warning can follow from it.
	stallWarnings = regexp.MustCompile(`node is down|cannot reach another node|failing over address|node is sick`)
)

// forbidWarnings fails a test that causes no fault if a node logs a warning or an error, apart from those about slowness.
func (c *testCluster) forbidWarnings() {
	c.t.Cleanup(func() { // before the cleanup that kills the nodes
		var logs strings.Builder
		for _, n := range c.nodes {
			text, err := os.ReadFile(n.Log())
			if err != nil {
				c.t.Error(err)
			}
			logs.Write(text)
		}
		if lines := needlessWarnings(logs.String()); len(lines) > 0 {
			c.t.Errorf("%d warnings in a run without faults:\n%s", len(lines), strings.Join(lines[:min(len(lines), 20)], ""))
		}
	})
}

// needlessWarnings returns the lines of a log that forbidWarnings objects to.
func needlessWarnings(log string) (lines []string) {
	for line := range strings.Lines(log) {
		if strings.Contains(line, " level=WARN ") || strings.Contains(line, " level=ERROR ") {
			lines = append(lines, line)
		}
	}
	if slices.ContainsFunc(lines, stallWarnings.MatchString) {
		return nil
	}
	return slices.DeleteFunc(lines, slowWarnings.MatchString)
}

func TestNeedlessWarnings(t *testing.T) {
	const (
		quiet  = "time=0 level=INFO msg=started\ntime=0 level=WARN msg=\"slow operation\"\n"
		failed = "time=0 level=WARN msg=\"blob request failed\"\n"
		down   = "time=0 level=WARN msg=\"node is down\"\n"
	)
	for log, want := range map[string]string{quiet: "", quiet + failed: failed, failed + down: ""} {
		if got := strings.Join(needlessWarnings(log), ""); got != want {
			t.Errorf("got %q for %q, want %q", got, log, want)
		}
	}
}
