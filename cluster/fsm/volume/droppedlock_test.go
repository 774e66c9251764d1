package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestRestoringLocksResumes takes one lock again in each attempt. An attempt that has run out of time must leave
// less work to the next, also if the restored locks have merged.
func TestRestoringLocksResumes(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.open("a", "n1")
	ino := e.create("f")
	dropped := []LockInfo{
		{Owner: LockOwner{1}, Start: 0, End: 9},
		{Owner: LockOwner{1}, Start: 10, End: 19},
		{Owner: LockOwner{2}, Start: 0, End: 9},
		{Owner: LockOwner{2}, Start: 30, End: 39, Exclusive: true},
	}
	for _, l := range dropped {
		l.Client = cluster.FirstNLMClient
		e.must("a", PutState{Ino: ino, State: l.Note()})
	}
	e.must("a", Lock{Ino: ino, Owner: LockOwner{2}, Client: cluster.FirstNLMClient, Start: 30, End: 39}) // weaker than its note
	for want := len(dropped); want >= 0; want-- {
		locks := e.view.HostLocksToRestore()
		if len(locks) != want {
			t.Fatalf("%d locks are left to restore, want %d", len(locks), want)
		}
		if want > 0 {
			e.must("a", locks[0])
		}
	}
}
