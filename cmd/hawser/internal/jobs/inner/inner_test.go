package inner

import (
	"errors"
	"fmt"
	"testing"
)

// TestFailuresAreBounded checks that equal errors are reported once, and that many different ones are abridged.
func TestFailuresAreBounded(t *testing.T) {
	var f Failures
	f.Add("fine", nil)
	if err := f.Err(); err != nil {
		t.Fatal(err)
	}
	down := errors.New("down")
	f.Add("a", down)
	for i := range 16 {
		f.Add(fmt.Sprint("v", i), fmt.Errorf("e%d", i))
	}
	f.Add("b", errors.New("down"))
	const want = "volumes a, b: down; volume v0: e0; volume v1: e1; volume v2: e2; volume v3: e3; " +
		"and also volumes v4, v5, v6, v7, v8, v9, v10, v11, v12, v13 and 2 more"
	if err := f.Err(); err.Error() != want || !errors.Is(err, down) {
		t.Errorf("got %v", err)
	}
}
