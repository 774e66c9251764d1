package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestFenceKeyRecordsItsIndex fences a key. A formatted volume must record the command's index for that key
// alone, and an unformatted volume must record nothing.
func TestFenceKeyRecordsItsIndex(t *testing.T) {
	e, _ := newRaw(t)
	defer e.close()
	e.must("", FenceKey{Key: 3})
	if got := e.view.KeyFence(3); got != 0 {
		t.Errorf("an unformatted volume has the fence %d", got)
	}
	e.must("", Format{Mode: 0o777, Class: cluster.Class{Copies: 2}})
	e.wantErr(FenceKey{}, cluster.EINVAL)
	e.must("", FenceKey{Key: 3})
	if got, other := e.view.KeyFence(3), e.view.KeyFence(4); got != e.index || other != 0 {
		t.Errorf("got the fences %d and %d, want %d and 0", got, other, e.index)
	}
}
