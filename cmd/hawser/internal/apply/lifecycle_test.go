package apply_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestNoticeOfPurgeUnderSnapshots(t *testing.T) {
	c := startCluster(t)
	c.apply("volumes: [{name: scratch}, {name: middle}]\nlifecycle: [{path: /middle, match: '*', purge_after: 30d}]")
	const (
		purge    = "lifecycle: [{path: /scratch, match: '*', purge_after: 30d}]\n"
		schedule = "snapshots: [{volume: main, daily: 7}]\n"
		nest     = "junctions: [{path: /main/m, volume: middle}, {path: /middle/s, volume: scratch}]\n"
	)
	notices := func(file, dir string, want bool) {
		t.Helper()
		if got := fmt.Sprint(c.plan(file).Notices); strings.Contains(got, "keep what the purge rule of "+dir) != want {
			t.Errorf("%s: got the notices %s; want one for %s: %t", file, got, dir, want)
		}
	}
	notices(purge+schedule, "/scratch", false)
	notices(purge+"snapshots: [{volume: scratch, daily: 7}]", "/scratch", true)
	notices(purge+schedule+nest, "/scratch", true)
	notices(purge+nest+"snapshots: [{volume: main, daily: 7, junctions: false}]", "/scratch", false)
	notices("snapshots: [{volume: middle, daily: 7}]", "/middle", true)
	c.apply(schedule)
	notices("lifecycle: [{path: /main/tmp, match: '*', purge_after: 30d}]", "/main/tmp", true)
	notices("lifecycle: [{path: /main/run, match: '*', keep: 3}]", "/main/run", false)
	notices(nest, "/middle", true)
}
