package gss

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/hawserfs/hawser/internal/testutil/fixedseed"
)

func TestWindow(t *testing.T) {
	const w = windowSize
	for _, c := range []struct {
		name string
		use  []uint32
		want string // one letter each: y is fresh, n is not
	}{
		{"in order", []uint32{1, 2, 3}, "yyy"},
		{"again", []uint32{5, 5}, "yn"},
		{"zero", []uint32{0, 0, 1}, "yny"},
		{"out of order", []uint32{10, 3, 7, 3, 7, 10}, "yyynnn"},
		{"a gap is not used", []uint32{1, 100, 50, 99, 2}, "yyyyy"},
		{"the last in the window", []uint32{w, 1}, "yy"},
		{"the first below it", []uint32{w + 1, 1}, "yn"},
		{"far ahead, and nothing of before counts", []uint32{1, 1 + 3*w, 2 + 2*w, 1 + 2*w, 1 + 3*w}, "yyynn"},
		{"exactly one window ahead", []uint32{1, 1 + w, 2, 1}, "yyyn"},
		{"MAXSEQ", []uint32{maxSeq - 1, maxSeq, maxSeq}, "yyn"},
	} {
		var win window
		got := ""
		for _, n := range c.use {
			if win.use(n) {
				got += "y"
			} else {
				got += "n"
			}
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// TestWindowModel holds the window against a set of all numbers.
func TestWindowModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var win window
		seen := map[uint32]bool{}
		highest, base := uint32(0), rapid.Uint32Range(0, 1<<30).Draw(t, "base")
		for i, d := range rapid.SliceOfN(rapid.Uint32Range(0, 3*windowSize), 1, 200).Draw(t, "numbers") {
			n := base + d
			want := !seen[n] && (i == 0 || n > highest || highest-n < windowSize)
			if got := win.use(n); got != want {
				t.Fatalf("%d: %v", n, got)
			}
			seen[n] = true
			highest = max(highest, n)
		}
	})
}

func TestTableIsBounded(t *testing.T) {
	tab := newTable(4 * shards)
	var all []*entry
	for range 100 * shards {
		e := &entry{expires: time.Now()}
		tab.add(e)
		all = append(all, e)
		if first := all[0]; tab.get(first.handle[:]) != first {
			t.Fatal("one that is in use all the time is gone")
		}
	}
	if n := tab.len(); n != 4*shards {
		t.Errorf("%d contexts", n)
	}
	last := all[len(all)-1]
	if tab.get(last.handle[:]) != last {
		t.Error("the newest is gone")
	}
	tab.drop(last)
	tab.drop(last)
	if tab.get(last.handle[:]) != nil {
		t.Error("one that was dropped is there")
	}
	if tab.get(nil) != nil || tab.get(last.handle[:8]) != nil {
		t.Error("a handle of another length is found")
	}
}
