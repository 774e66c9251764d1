package lifecycle

import (
	"fmt"
	"testing"
)

func TestSkippedEntryNamesItsClient(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1")
	f.open("a/f")
	w := f.worker()
	w.Client = func(id uint64) string { return fmt.Sprint("client ", id) }
	const want = "open for writing or locked by client 1"
	if e, err := w.Preview(t.Context(), f.spec); len(e) != 1 || e[0].Reason != want {
		t.Errorf("got %+v and %v, want the reason %q", e, err, want)
	}
}
