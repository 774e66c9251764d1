package nfs4

import (
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// A copy that resumes after a failover must not continue from the live file.
func TestCopyRecordKeepsSnapshot(t *testing.T) {
	src, dst := vfs.File{Volume: 1, Ino: 2, Gen: 3, Snapshot: 4}, vfs.File{Volume: 5, Ino: 6, Gen: 7}
	for _, scope := range []vfs.File{{}, {Volume: 5, Ino: 8, Gen: 9}} {
		record := (&copyJob{src: src, dst: dst, scope: scope}).record()
		if j, ok := recordedJob(dst, &record); !ok || j.src != src || j.scope != scope {
			t.Errorf("got %+v, want source %v and scope %v", j, src, scope)
		}
	}
}
