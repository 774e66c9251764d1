package lifecycle

import (
	"maps"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/internal/treewalk"
)

func purgeRule(dir, match string, hours time.Duration) Spec {
	return Spec{Dir: dir, Glob: hasWildcard(dir), Match: match, PurgeAfter: hours * time.Hour}
}

// TestForecastAge adds one rule to a purge rule of 10 hours for /run. The forecast for /run/x may have a
// higher age only if the new rule takes all of that tree's files from the first.
func TestForecastAge(t *testing.T) {
	for name, c := range map[string]struct {
		other Spec
		hours time.Duration
	}{
		"all files":      {purgeRule("/run/x", "*", 20), 20},
		"some names":     {purgeRule("/run/x", "a*", 20), 10},
		"a subdirectory": {purgeRule("/run/x/y", "*", 20), 10},
		"a lower age":    {purgeRule("/run/x/y", "*", 5), 5},
		"an outer rule":  {purgeRule("", "*", 20), 10},
		"no purge rule":  {Spec{Dir: "/run/x", Match: "*", Keep: 1}, 10},
	} {
		f := newFixture(t, Rule{PurgeAfter: 10 * time.Hour})
		f.check(Set(t.Context(), f, c.other))
		if got := NewForecast(f.View(), "/run/x").PurgeAfter(); got != c.hours*time.Hour {
			t.Errorf("%s: got %v, want %v", name, got, c.hours*time.Hour)
		}
	}
}

// TestForecastWithoutPurges checks that neither a nil forecast nor that of another kind of rule announces a purge.
func TestForecastWithoutPurges(t *testing.T) {
	for _, forecast := range []*Forecast{nil, NewForecast(newFixture(t, Rule{Keep: 1}).View(), "/run")} {
		if _, covered := forecast.Due(&treescan.File{Node: &treewalk.Node{Type: cluster.TypeRegular}}); covered {
			t.Error("a file is due")
		}
		if forecast.Any() != (forecast != nil) || forecast.Purges() || forecast.PurgeAfter() != 0 {
			t.Errorf("got the rules: %t, purges: %t, and the age %v", forecast.Any(), forecast.Purges(), forecast.PurgeAfter())
		}
	}
}

// TestForecastCoversWhatIsPurged checks that only the regular files that a purge rule decides about have a due
// time, and that only an administrator's seal spares them.
func TestForecastCoversWhatIsPurged(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "outside.tmp", "x/a.tmp", "x/b.txt", "x/dir.tmp/b.txt", "x/admin/a.tmp", "x/user/a.tmp", "x/steps/a.tmp")
	f.check(Set(t.Context(), f, purgeRule("/run/x", "*.tmp", 10)))
	f.check(Set(t.Context(), f, Spec{Dir: "/run/x/steps", Match: "*", Keep: 1}))
	f.seal("x/admin")
	f.sealAsUser(f.ino("x/user"))
	got, forecast := map[string]time.Duration{}, NewForecast(f.View(), "/run")
	root, _ := f.View().Inode(f.dir)
	_, err := treescan.Survey{
		Source: f.worker().Source, Report: func([]treescan.Row, uint64) error { return nil },
		Each: func(file *treescan.File, _ *treescan.Usage) {
			inSnapshots := *file
			inSnapshots.Event = treescan.Deleted
			if _, covered := forecast.Due(&inSnapshots); covered {
				t.Errorf("%s is due although only snapshots have it", file.Path())
			}
			if due, covered := forecast.Due(file); covered {
				got[file.Path()] = due.Sub(timeOf(file.Attr.Mtime))
			}
		},
	}.Run(t.Context(), root)
	f.check(err)
	if want := (map[string]time.Duration{"x/a.tmp": 10 * time.Hour, "x/user/a.tmp": 10 * time.Hour}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
