package backup

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	goldenV6Dir = "../../../../../testdata/golden/v6"
	goldenV8Dir = "../../../../../testdata/golden/v8"
)

func TestGoldenIncompleteBackup(t *testing.T) {
	dir := must(filepath.Abs(goldenV6Dir))
	s := newSource(t).withoutCheckpoints()
	s.Stores.Directories, s.location = []string{dir}, Location{Name: "golden", Path: dir + "/backup-incomplete"}
	s.restored(1).wantTree(string(must(os.ReadFile(dir + "/backup-incomplete.txt"))))
	d := s.second()
	must(0, d.beginExtract(Options{}, "bad", "bad"))
	if d.finish(TypeExtract); d.status(TypeExtract).Last.Gaps.Bytes != 5000 {
		t.Errorf("got %+v, want 5000 missing bytes", d.status(TypeExtract).Last)
	}
}

func TestGoldenJobRecord(t *testing.T) {
	gaps := (*Gaps)(nil).add(3, 5000, "lost")
	spec := Spec{Partial: true, VolumeSince: 7, Extraction: extraction{Source: "/a\xff", Dir: 2, Name: "b", Target: "/main/b"}}
	c := cursor{
		Pending:   &source{Skipped: draft{Size: 9}, Uploads: sequence{Seed: 1, Next: 2, Cluster: "c"}},
		Abandoned: &backupID{Number: 4, Chain: 5}, Gaps: gaps, Staging: staging{Name: ".s", Ino: 6, Copy: 7}, Next: 8, Damage: []string{"d"},
	}
	storedSpec, storedCursor, _ := bytes.Cut(must(os.ReadFile(goldenV6Dir+"/backup-job.jsonl")), []byte("\n"))
	gotSpec, got, err := decodeJob(&volume.Job{Spec: storedSpec, Cursor: storedCursor})
	if err != nil || gotSpec != spec || !bytes.Equal(marshal(got), marshal(c)) {
		t.Errorf("got %+v, %+v, %v", gotSpec, got, err)
	}
	// A later release must derive the same ids, or it could not free an interrupted attempt.
	if id := c.Pending.Uploads.id(4, 2); id.Random != 0x8628af35e1cba77b {
		t.Errorf("got the id %#x", id.Random)
	}
}

// The inodes of the golden backup with settings are a coded directory with a quota, a sealed one in the cold tier, and its file.
const goldenCoded, goldenCold, goldenColdFile = 2, 3, 4

var goldenRules = Rules{
	Rules: []Rule{
		{Name: "/cold/*", Spec: []byte(`{"match":"*"}`), State: []byte(`{}`), Paused: true, Remotes: []cluster.RemoteID{1}},
		{Name: "/*", Spec: []byte(`{}`), State: []byte(`{}`), Form: Form{Copies: 1}, YieldsTo: []int{0}},
	},
	RestoreTimes: []cluster.Time{5}, Unfinished: []cluster.Ino{goldenCoded},
}

// TestGoldenSettings restores the stored backup of level 8 with all its kinds of settings.
func TestGoldenSettings(t *testing.T) {
	dir := must(filepath.Abs(goldenV8Dir))
	d := newSource(t)
	d.Stores.Directories, d.location = []string{dir}, Location{Name: "golden", Path: dir + "/backup-settings"}
	h := d.newHost(1)
	d.restoreWith(0, takeOver)
	d.finish(TypeRestore)
	d.wantTree(string(must(os.ReadFile(dir + "/backup-settings.txt"))))
	v, status := d.View(), d.status(TypeRestore)
	if _, sealed := d.sealState(goldenColdFile); !sealed || d.class(goldenCoded) != codedClass || d.class(goldenCold) != coldClass {
		t.Errorf("got the seals %+v and the classes %+v and %+v", v.Seals(), d.class(goldenCoded), d.class(goldenCold))
	}
	if v.Quota(treeQuota(goldenCoded)).Limits != hardLimit(1<<20) || v.DefaultQuota(volume.QuotaUser).Limits != hardLimit(1<<30) {
		t.Errorf("got the quotas %+v and %+v", v.Quota(treeQuota(goldenCoded)), v.DefaultQuota(volume.QuotaUser))
	}
	if !reflect.DeepEqual(h.rules.Rules, goldenRules.Rules) || !v.KeepsRestoreTime(5) || len(status.Settings.Lost) != 1 {
		t.Errorf("got the rules %+v and the report %+v", h.rules, status.Settings)
	}
	shares := []Share{{Storage{Form: FormOf(coldClass), Remote: 1}, 20_000}}
	if got := status.Last.Contents.Shares; !slices.Equal(got, shares) || h.uploaded != 20_000 {
		t.Errorf("got the shares %+v, and %d bytes were uploaded", got, h.uploaded)
	}
	if got := must(d.Stores.RestoredAccess(t.Context(), d, nil)).Exports; len(got) != 1 || string(got[0].Path) != "/cold" {
		t.Errorf("got the exports %+v", got)
	}
}

// TestGoldenOuterDirs compares the stored settings of a volume in a junction with those that a backup writes.
func TestGoldenOuterDirs(t *testing.T) {
	s := settings{Above: []OuterDir{{Volume: 1, Path: []byte("/a/\xff")}, {Volume: 1, Clients: []string{"192.0.2.1(ro)"}}}}
	if got := marshal(s); !bytes.Equal(got, must(os.ReadFile(goldenV8Dir+"/backup-outer-dirs.json"))) {
		t.Errorf("got %s", got)
	}
}

var (
	goldenConfiguration = Configuration{
		Dump: "volumes:\n  - name: main\n", DeletionsPaused: true,
		InVolumes: []string{"main"}, Exported: []ExportedDir{{Path: []byte("/main/\xff"), Ino: 2, Gen: 3}},
	}
	goldenRestore       = ClusterRestore{Repository: 1, Location: "l", Backup: 2, Stage: ClassesRestored, Unfit: 3, Lost: []string{"x"}}
	goldenRestoreSpec   = Spec{Settings: &takeOver}
	goldenRestoreCursor = cursor{
		Pending: &source{EveryInode: true}, Placing: placing{Ino: 4, Class: coldClass, Cold: true},
		Settings: settingsState{
			Reduced: []reduction{{FormOf(codedClass), Form{Copies: 3, MinCopies: 2}}}, Local: []cluster.RemoteID{1}, Protected: true,
			Rules:          []uint64{ruleID(&goldenRules.Rules[0])},
			SettingsReport: SettingsReport{Lost: []string{"a"}, Failed: []string{"b"}, Withheld: 2},
		},
	}
)

// TestGoldenRestoreRecords reads a cluster's backup of level 8, and the records of its restore.
func TestGoldenRestoreRecords(t *testing.T) {
	dir := must(filepath.Abs(goldenV8Dir))
	c := newTestCluster(t, nil, 1)
	c.stores.Directories, c.location = []string{dir}, Location{Name: "golden", Path: dir + "/cluster-backup"}
	if got := must(c.repository().ClusterBackup(t.Context(), 0)).Configuration; !reflect.DeepEqual(got, goldenConfiguration) {
		t.Errorf("got %+v", got)
	}
	lines := bytes.Split(must(os.ReadFile(dir+"/restore-records.jsonl")), []byte("\n"))
	spec, cursor, err := decodeJob(&volume.Job{Spec: lines[0], Cursor: lines[1]})
	if err != nil || !reflect.DeepEqual(spec, goldenRestoreSpec) || !bytes.Equal(marshal(cursor), marshal(goldenRestoreCursor)) {
		t.Errorf("got %+v, %+v, %v", spec, cursor, err)
	}
	record := registry.BackupRecord{Version: 1, Data: lines[2]}
	if got := must(decodeClusterRecord[ClusterRestore](record)); !reflect.DeepEqual(got, goldenRestore) {
		t.Errorf("got the restore %+v", got)
	}
}

// TestGoldenPausedRules reads the cursor of a restore that has yet to add a paused rule.
func TestGoldenPausedRules(t *testing.T) {
	stored := must(os.ReadFile("../../../../../testdata/golden/v9/restore-paused-rules.json"))
	want := settingsState{Protected: true, Rules: []uint64{1, 2}, PausedRules: []uint64{2}}
	if _, got, err := decodeJob(&volume.Job{Cursor: stored}); err != nil || !reflect.DeepEqual(got.Settings, want) {
		t.Errorf("got %+v, %v", got.Settings, err)
	}
}

// TestGoldenDelegatedPrune decodes the fields by which a spec and a cursor describe an unfinished prune.
func TestGoldenDelegatedPrune(t *testing.T) {
	stored := must(os.ReadFile("../../../../../testdata/golden/v9/delegated-prune.json"))
	if spec, c, err := decodeJob(&volume.Job{Spec: stored, Cursor: stored}); err != nil || !spec.Delegated || !c.Pruning {
		t.Errorf("got %+v, %+v, %v", spec, c, err)
	}
}
