package cli

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// A quotaRecorder is a backend that keeps the last request to set a quota.
type quotaRecorder struct{ last api.QuotaRequest }

func (r *quotaRecorder) SetQuota(_ context.Context, req api.QuotaRequest) (api.Quota, error) {
	r.last = req
	return api.Quota{}, nil
}

// TestGraceFlag checks that --grace sets a period, and that none removes it.
func TestGraceFlag(t *testing.T) {
	for text, want := range map[string]time.Duration{"7d": 7 * 24 * time.Hour, "none": 0} {
		var r quotaRecorder
		_, _, err := run("quota", "set", "/main", "--each-group", "--grace", text, "--socket", serveAdmin(t, &r))
		if err != nil || r.last.Kind != api.QuotaEachGroup || r.last.Grace == nil || *r.last.Grace != want {
			t.Errorf("--grace %s: got %+v, %v", text, r.last, err)
		}
	}
}

// TestEachChildAndExistingDirectories sets a quota for each home, in a volume behind a junction. The command
// must count the homes that it leaves out. With --existing, it must limit exactly those that had no quota.
func TestEachChildAndExistingDirectories(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.attach("/main/home", "homes", "a")
	f.mkdir("/homes/own", "/homes/x/deep", "/homes/caf\xe9")
	f.attach("/homes/far", "far", "a")
	f.says("quota set /main/home/own --size 5MiB")

	const set = "quota set /main/home/ --each-child --size 1MiB --soft-files 7"
	f.says(set, "without a quota: 2", "--existing", "own quota: 1", "junctions that are left out: 1")
	f.fails("quota get /main/home/x", "has no tree quota")
	f.fails("quota set /main/home --existing", "needs --each-child")

	f.says(set+" --existing", "got the quota: 2", "own quota: 1")
	f.says("quota get /main/home/x -o json", `"size": 1048576`, `"soft_files": 7`, `"used_files": 2`, `"counting": false`)
	f.says("quota get /main/home/caf\xe9", "1.0 MiB")
	f.says("quota get /main/home/own", "5.0 MiB")
	for _, dir := range []string{"/main/home/x/deep", "/far"} {
		f.fails("quota get "+dir, "has no tree quota")
	}
	f.says(set, "without a quota: 0", "own quota: 3")
}

// TestApplyCountsLeftOutChildren applies an each_child quota to a directory with three subdirectories, of which the
// file gives one a quota. Each run must count the other two, until the command that it names has covered them.
func TestApplyCountsLeftOutChildren(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.mkdir("/main/home", "/main/home/a", "/main/home/b", "/main/home/own")
	const file = "quotas: [{path: /main/home, each_child: true, size: 1MiB}, {path: /main/home/own, size: 5MiB}]"
	apply := "apply -f " + writeConfigFile(t, file)
	const notice, remedy = "subdirectories of /main/home without a quota: 2", "quota set /main/home --each-child --existing"
	f.says(apply, notice, remedy)
	f.says(apply+" -o json", notice)
	f.says(remedy, "got the quota: 2")
	f.says("quota get /main/home/a", "1.0 MiB")
	f.says(apply, "No changes", "!without a quota")
}

// TestChildrenFollowEachChild changes the limits of all homes. Exceptions, deeper trees and what a cluster file lists must stay.
func TestChildrenFollowEachChild(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.mkdir("/main/home")
	f.says("quota set /main/home --each-child --size 5GiB")
	for _, dir := range []string{"ana", "ana/work", "ben", "eve"} {
		f.mkdir("/main/home/" + dir)
	}
	f.says("quota set /main/home/ana/work --size 5GiB")
	f.says("quota set /main/home/ben --size 9GiB")
	f.says("quota set /main/home --each-child --size 6GiB")
	f.says("quota get /main/home/eve", "6.0 GiB")
	f.applies("quotas: [{path: /main/home/eve, size: 6GiB}, {path: /main/home, each_child: true, size: 7GiB}]")
	for dir, want := range map[string]string{"ana": "7.0 GiB", "ana/work": "5.0 GiB", "ben": "9.0 GiB", "eve": "6.0 GiB"} {
		f.says("quota get /main/home/"+dir, want)
	}
}
