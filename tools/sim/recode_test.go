package sim

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRecodes converts blobs between copies and shards while clients write, clone, truncate and
// read, and nodes crash.
func TestRecodes(t *testing.T) {
	simulate(t, Config{Code: true})
	recoded := uint64(0)
	for seed := uint64(1); seed <= 3; seed++ {
		n, err := runOnce(Config{Code: true, Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		recoded += n.recoded
	}
	if t.Logf("%d blobs got another form", recoded); recoded == 0 {
		t.Error("no blob got another form")
	}
}

// TestBrokenRecode disables the checks that validate a blob's new form.
func TestBrokenRecode(t *testing.T) {
	testtier.Mutation(t)
	for _, c := range []struct {
		name     string
		off      Break
		rules    []mutation.Rule
		outcomes bool
		seed     uint64
		want     string
	}{
		{"a new form before all members have their shards", BreakCopies, nil, false, 0, "not durable"},
		{"… of what was damaged on its way", BreakRecode, without(mutation.RecodeSame, mutation.RecodeVerifies), false, 6, "another length or checksum"},
		{"… and its consequence", BreakRecode, without(mutation.RecodeSame, mutation.RecodeVerifies), true, 6, "another content"},
		{"… on a set that is not writable", BreakChoose, without(mutation.SetWritable), false, 0, "state 1"},
		{"what a writer may yet make a form of is deleted", BreakCollect, nil, true, 0, "not durable"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := find(t, Config{Break: c.off, Code: true, Outcomes: c.outcomes, Seed: c.seed}, c.rules, 1_000_000)
			if err == nil {
				t.Error("not found")
			} else if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "panic") {
				t.Errorf("want %q", c.want)
			}
		})
	}
}
