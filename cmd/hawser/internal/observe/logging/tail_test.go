package logging

import (
	"bytes"
	"fmt"
	"testing"
)

// TestTailKeepsTheLastWholeLines writes several times a Tail's size, in single lines and then in one piece. The Tail
// must return the end of the text, and never the rest of a line, whose fields a reader could not tell apart.
func TestTailKeepsTheLastWholeLines(t *testing.T) {
	var tail Tail
	var all []byte
	check := func() {
		t.Helper()
		got := tail.Lines()
		if len(got) > tailSize || len(got) < min(len(all), tailSize-100) || !bytes.HasSuffix(all, got) || !bytes.HasPrefix(got, []byte("line")) {
			t.Fatalf("after %d bytes: got %d bytes that begin with %.40q", len(all), len(got), got)
		}
	}
	for i := range 40_000 {
		line := fmt.Appendf(nil, "line %70d\n", i)
		all = append(all, line...)
		_, _ = tail.Write(line)
		if i%5000 == 0 {
			check()
		}
	}
	_, _ = tail.Write(all)
	check()
}
