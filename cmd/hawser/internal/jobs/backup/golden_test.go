package backup

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

var goldenV6 = flag.Bool("golden-v6", false, "write the golden files of feature level 6; delete them first")

const goldenV6Dir = "../../../../../testdata/golden/v6"

func TestGoldenIncompleteBackup(t *testing.T) {
	dir := must(filepath.Abs(goldenV6Dir))
	s := newSource(t).withoutCheckpoints()
	s.Stores.Directories, s.location = []string{dir}, Location{Name: "golden", Path: dir + "/backup-incomplete"}
	if *goldenV6 {
		s.file("good", 100)
		s.failReads(s.file("bad", 5000), cluster.EIO)
		s.backUp()
		must(0, os.WriteFile(dir+"/backup-incomplete.txt", []byte(s.restored(1).tree()), 0o644))
	}
	s.restored(1).wantTree(string(must(os.ReadFile(dir + "/backup-incomplete.txt"))))
	d := s.second()
	must(0, d.beginExtract(Options{}, "bad", "bad"))
	if d.finish(TypeExtract); d.status(TypeExtract).Last.Gaps.Bytes != 5000 {
		t.Errorf("got %+v, want 5000 missing bytes", d.status(TypeExtract).Last)
	}
}

func TestGoldenJobRecord(t *testing.T) {
	gaps := (*Gaps)(nil).add(3, 5000, "lost")
	spec := Spec{Options: Options{Partial: true}, VolumeSince: 7, Extraction: extraction{Source: "/a\xff", Dir: 2, Name: "b", Target: "/main/b"}}
	c := cursor{
		Pending:   &source{Skipped: draft{Size: 9}, Uploads: sequence{Seed: 1, Next: 2, Cluster: "c"}},
		Abandoned: &backupID{Number: 4, Chain: 5}, Gaps: gaps, Staging: staging{Name: ".s", Ino: 6, Copy: 7}, Next: 8, Damage: []string{"d"},
	}
	want := append(append(marshal(spec), '\n'), append(marshal(c), '\n')...)
	if *goldenV6 {
		must(0, os.WriteFile(goldenV6Dir+"/backup-job.jsonl", want, 0o644))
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
