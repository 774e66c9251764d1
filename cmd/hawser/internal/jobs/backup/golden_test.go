package backup

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const goldenV6Dir = "../../../../../testdata/golden/v6"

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
	spec := Spec{Options: Options{Partial: true}, VolumeSince: 7, Extraction: extraction{Source: "/a\xff", Dir: 2, Name: "b", Target: "/main/b"}}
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
