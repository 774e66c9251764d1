package vfstest

import (
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

// eventually polls until cond holds, and reports whether it did.
func eventually(cond func() bool) bool { return testtier.Within(testtier.Guard, cond) }

// drain waits until the background work that earlier calls caused is done: change
// notifications, deferred drops of states, and the release of unlinked files. It sends
// a marker file through each queue, twice because a batch has no order.
func (t *T) drain() {
	t.Helper()
	for range 2 {
		t.sendMarker()
	}
}

func (t *T) sendMarker() {
	t.Helper()
	const name, client = "marker", 99
	f := t.file(name)
	open, denying := share(1, client, vfs.ShareRead, 0), share(2, client, vfs.ShareRead, vfs.ShareWrite)
	w := &watcher{f: f, states: []vfs.State{open}}
	defer t.FS.Watch(w)()
	t.ok(t.FS.Open(req(Root), f))
	defer t.FS.Close(f)
	t.ok(t.FS.PutState(req(Root), f, denying)) // deferred drops go before a share reservation
	_, err := t.FS.Remove(req(Root), t.Dir, name)
	t.ok(err)
	if !eventually(func() bool {
		states, err := t.FS.States(req(Root), f)
		t.ok(err)
		_, changed := w.told()
		return len(states) == 2 && changed > 0
	}) {
		t.Fatal("the removal of an open file was not reported, or its open not recorded")
	}
	t.ok(t.FS.ReleaseClient(t.Context(), client))
}
