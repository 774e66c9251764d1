package apply_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestBackupSchedules(t *testing.T) {
	testtier.FullOnly(t)
	dir := t.TempDir()
	c := startCluster(t, func(c *conf.Config) { c.Backup.Directories = []string{dir} })
	file := func(keys string) string { return "backups: [{volume: main, to: " + dir + "/main/, " + keys + "}]" }
	c.apply(file("every: 1h, keep: 5, keep_within: 7d, rate: 50MB"))
	dump := c.dump()
	if c.wantNoDiff(dump); !strings.Contains(dump, "keep: 5") {
		t.Errorf("the dump lacks the schedule:\n%s", dump)
	}
	c.wantNoDiff(file("every: 1h, keep: 5, keep_within: 7d, rate: 50MB, key: none"))
	for _, keys := range []string{"every: 2h", "every: 0", "every: 1h, keep: 5"} {
		if err := c.plan(file(keys)).Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrRisk) {
			t.Errorf("%s: got %v, want ErrRisk", keys, err)
		}
	}
	thinned := file("every: 1h, keep: 5, keep_within: 7d, keep_daily: 14, keep_monthly: 12") + "\nsnapshots: [{volume: main, monthly: 6}]"
	c.apply(thinned)
	c.wantNoDiff(thinned)
	if dump := c.dump(); !strings.Contains(dump, "keep_monthly: 12") || !strings.Contains(dump, " monthly: 6") {
		t.Errorf("the dump lacks the periods:\n%s", dump)
	}
	if err := c.plan(file("every: 1h, keep: 5, keep_within: 7d, keep_daily: 14")).Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrRisk) {
		t.Errorf("without the months: got %v, want ErrRisk", err)
	}
	for text, want := range map[string]string{
		file("every: 1h, keep_daily: 65536"): "number of backups",
		file("keep: 1"):                      "needs the keys", file("every: 1s"): "too short", file("every: 1h, keep: -1"): "number of backups",
		"backups: [{volume: main, every: 1h, to: " + t.TempDir() + "}]": "backup.directories",
	} {
		if _, err := apply.NewPlan(t.Context(), c.Client, "f", strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}

	// To another cluster, as after a restore, the destination belongs to a volume that it does not have.
	other := startCluster(t, func(c *conf.Config) { c.Backup.Directories = []string{dir} })
	for _, text := range []string{dump, "volumes: [{name: new}]\nbackups: [{volume: new, every: 1h, to: " + dir + "/main}]"} {
		if _, err := apply.NewPlan(t.Context(), other.Client, "f", strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), "choose a new destination") {
			t.Errorf("%s: got %v, want a refusal of the destination", text, err)
		}
	}
	other.apply(strings.ReplaceAll(dump, dir+"/main", dir+"/next"))
	other.apply("volumes: [{name: new}]\nbackups: [{volume: new, every: 1h, to: " + dir + "/new}]")
}

// TestSchedulesWithJunctions checks that schedules include junctions by default, and that declining that is a risk, is dumped and stays.
func TestSchedulesWithJunctions(t *testing.T) {
	testtier.FullOnly(t)
	dir := t.TempDir()
	c := startCluster(t, func(c *conf.Config) { c.Backup.Directories = []string{dir} })
	for i, entry := range []string{"backups: [{volume: main, every: 1h, to: " + dir, "snapshots: [{volume: main, daily: 2"} {
		c.apply(entry + "}]")
		c.wantNoDiff(entry + ", junctions: true}]")
		declining := entry + ", junctions: false}]"
		if err := c.plan(declining).Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrRisk) {
			t.Errorf("%s: got %v, want ErrRisk", entry, err)
		}
		check(t, c.plan(declining).Run(t.Context(), apply.Options{AllowRisk: true}))
		dump := c.dump()
		if strings.Count(dump, "junctions: false") != i+1 {
			t.Errorf("%s: the dump lacks the key:\n%s", entry, dump)
		}
		c.wantNoDiff(dump)
		c.wantNoDiff(entry + "}]")
	}
}

// TestFileCoversJunctions checks that a seal includes the volume in a junction, and that
// the counts which that volume gets from the outer schedule are no difference from the file.
func TestFileCoversJunctions(t *testing.T) {
	testtier.FullOnly(t)
	c := startCluster(t, func(*conf.Config) {})
	c.apply("volumes: [{name: a, copies: 1}, {name: b, copies: 1}]\njunctions: [{path: /main/whole/j, volume: a}, {path: /main/part/j, volume: b}]")
	file := "snapshots: [{volume: a, hourly: 3}, {volume: main, daily: 2}]\nseals: [{path: /main/whole}, {path: /main/part, junctions: false}]"
	c.apply(file)
	c.wantNoDiff(file)
	dump := c.dump()
	for text, want := range map[string]bool{
		"- path: /a\n": true, "- path: /b\n": false, "/main/part\n    junctions: false": true, "/main/whole\n    junctions": false,
		"hourly: 3\n    daily: 2": true,
	} {
		if strings.Contains(dump, text) != want {
			t.Errorf("the presence of %q is wrong in:\n%s", text, dump)
		}
	}
}
