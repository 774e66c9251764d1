package registry

import (
	"fmt"
	"os"
	"testing"
)

// TestPauseDeletions pauses and resumes, and compares the commands and the record with the golden ones.
func TestPauseDeletions(t *testing.T) {
	x := open(t)
	v := View{x.m.Reader()}
	if _, err := x.do(&InitCluster{UUID: uuid(1), Name: "c"}); err != nil {
		t.Fatal(err)
	}
	var got string
	for _, c := range []*PauseDeletions{{true}, {false}} {
		if _, err := x.do(c); err != nil || v.DeletionsPaused() != c.Paused {
			t.Errorf("%+v had no effect: %v", c, err)
		}
		record, _ := v.Get(nil, keyDeletionsPaused)
		got += fmt.Sprintf("command %d %x, record %x=%x\n", c.Kind(), c.AppendTo(nil), keyDeletionsPaused, record)
	}
	if want, err := os.ReadFile("../../../testdata/golden/v7/pause.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}
}
