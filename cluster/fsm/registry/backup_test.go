package registry

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestSwapBackupRecord checks that a swap can be repeated, that one from an old version fails, and
// that the records are bounded. It compares the encodings with the golden ones.
func TestSwapBackupRecord(t *testing.T) {
	x := open(t)
	v := View{x.m.Reader()}
	if _, err := x.do(&InitCluster{UUID: uuid(1), Name: "c"}); err != nil {
		t.Fatal(err)
	}
	swap := func(name string, version uint64, data string, want error) *SwapBackupRecord {
		t.Helper()
		c := &SwapBackupRecord{BackupRecord{name, version, []byte(data)}}
		if _, err := x.do(c); !errors.Is(err, want) {
			t.Fatalf("%+v: got %v, want %v", c, err, want)
		}
		return c
	}
	swap("a", 0, "first", nil)
	first := v.BackupRecord("a").Version
	swap("a", 0, "first", nil)
	swap("a", 0, "rival", cluster.ECONFLICT)
	second := swap("a", first, "second", nil)
	swap("a", first, "", cluster.ECONFLICT)

	record, _ := v.Get(nil, backupKey("a"))
	got := fmt.Sprintf("command %d %x\nrecord %x=%x\n", second.Kind(), second.AppendTo(nil), backupKey("a"), record)
	if want, err := os.ReadFile("../../../testdata/golden/v7/backup-record.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}

	for i := 1; i < MaxBackupRecords; i++ {
		swap(fmt.Sprint(i), 0, "x", nil)
	}
	swap("z", 0, "x", cluster.ENOSPC)
	swap("a", v.BackupRecord("a").Version, "", nil)
	swap("z", 0, "x", nil)
}
