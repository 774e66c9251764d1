package cli

import (
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func (f *forest) wantPermissions(dir string, want api.Permissions) {
	f.t.Helper()
	if got := replyOf(f.t, f.client().Directory, dir).Permissions; got != want {
		f.t.Errorf("%s has %+v, want %+v", dir, got, want)
	}
}

// TestExcludedVolume leaves a volume in a junction out of the backups of a cluster and of a tree, and restores both.
func TestExcludedVolume(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, site, main := startForest(t, dir, "a"), dir+"/site", dir+"/main"
	f.attach("/main/scratch", "scratch", "a")
	f.attach("/main/project", "project", "a")
	f.applies(`directories: [{path: /scratch, mode: "1770", user: 5, group: 7}]`)
	f.says("backup create /main "+main+" --every 1h", "backup 1 of /scratch")
	f.fails("backup create /main "+main+" --exclude scratch --every 1s", "too short")
	f.fails("backup create /main "+main+" --exclude scratch,none", "there is no volume")
	f.fails("backup create /main "+main+" --exclude scratch --include /scratch", "in both")
	f.fails("backup create /main /elsewhere --exclude scratch", "may not use the directory")
	f.fails("backup create /main "+main+"2 --exclude main", "itself")
	f.says("backup status", "!left out")
	f.says("backup cancel "+main+"/volumes/scratch-2 --forget", "stopped", "leave out volume scratch")
	f.says("backup create /main "+main, "leave out volume scratch", "backup 2 of /project", "!of /scratch")
	f.says("backup restore "+main+" /copy", "volume copy-scratch is created empty", "has its files of")
	f.lists("find /copy --relative", ". project project/x scratch")
	f.says("junction list", "copy-scratch")
	f.wantPermissions("/copy-scratch", api.Permissions{Mode: 0o1770, UID: 5, GID: 7})
	f.applies(`directories: [{path: /copy-scratch, mode: "0700"}]`)
	f.says("backup restore " + main + " /copy")
	f.wantPermissions("/copy-scratch", api.Permissions{Mode: 0o700, UID: 5, GID: 7})

	f.applies("backups: [{volume: scratch, to: " + site + ", exclude: true}]")
	f.says("cluster dump", "to: "+site+"\n    exclude: true", "to: "+main+"\n    exclude: true")
	f.says("backup create / "+site+" --every 1h --key none", "leave out volume scratch", "!of /scratch")
	f.says("backup status", "left out", "the backups at "+site+" leave out volume scratch")
	if sent, _ := filepath.Glob(site + "/volumes/scratch-*"); sent != nil {
		t.Errorf("the destination has %q", sent)
	}
	f.says("backup verify " + site)
	f.says("backup list "+site, "a restore of the newest backups needs")
	f.says("backup restore " + site + " /main/found --path /main/project/x")
	f.fails("backup restore "+site+" /main/none --path /main/scratch/x", "left out volume scratch")
	f.fails("backup restore "+site+" /main/none --path /main", "would lack the files in the junction")
	f.fails("backup restore "+site+" /main/none --path /other/x", "has no volume")
	f.says("backup restore " + site + " /main/alone --path /main --junctions=false")

	g := startForest(t, dir, "a")
	g.says("backup restore "+site+" /", "volume scratch is created empty", "!has its files of")
	g.lists("find /main --relative", ". project project/x scratch")
	g.says("junction list", "/main/scratch")
	g.wantPermissions("/scratch", api.Permissions{Mode: 0o1770, UID: 5, GID: 7})

	f.says("backup create / "+site+" --include scratch", "backup 1 of /scratch", "!leave out")
	f.says("backup create / "+site+" --exclude /main/scratch", "leave out volume scratch")
	f.says("snapshot list /scratch", "!ready")
	f.fails("backup create /main "+main+" --exclude main", "itself")
}

// TestArchiveOfADirectory archives a directory that has one of the volume's two junctions.
func TestArchiveOfADirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a"), dir+"/ada"
	f.mkdir("/main/home", "/main/home/ada", "/main/home/ada/work", "/main/home/bob")
	f.attach("/main/home/ada/data", "data", "a")
	f.attach("/main/home/ada2", "other", "a")
	for _, flag := range []string{"--every 1h", "--keep-daily 1"} {
		f.fails("backup create /main/home/ada "+dest+" "+flag, "archived once")
	}
	if _, _, err := run("key", "generate", dir+"/key"); err != nil {
		t.Fatal(err)
	}
	f.says("key add vault " + dir + "/key")
	f.says("backup create /main/home/ada "+dest+" --key vault", "backup 1 of /main/home/ada is complete", "backup 1 of /data", "encrypted", "!/other")
	f.says("snapshot list /main --junctions=false", "!ready")
	f.says("snapshot list /data", "!ready")
	f.says("backup verify " + dest)
	f.fails("backup restore "+dest+" /main/home/back", "would lack the files in the junction")
	f.says("backup restore " + dest + " /main/home/back --junctions=false")
	f.lists("find /main/home/back --relative", ". data work")
	f.says("backup restore " + dest + " /left")
	f.lists("find /left --relative", ". home home/ada home/ada/data home/ada/data/x home/ada/work")
}
