package vfstest

import (
	"reflect"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

func testHolders(t *T) {
	const base = cluster.FirstNLMClient
	f := t.file("f")
	for _, i := range []byte{0, 1, 3, 4} {
		_, err := t.FS.Lock(req(Root), f, vfs.Lock{Owner: vfs.LockOwner{i}, Client: base + uint64(i), Wire: []byte{i}})
		t.ok(err)
	}
	t.ok(t.FS.PutState(req(Root), f, vfs.State{Other: vfs.StateID{2}, Client: base + 2, Owner: []byte{2}, Deny: vfs.ShareRead}))
	got, err := t.FS.Holders(req(Root), base+1, base+3)
	if want := map[uint64][]byte{base + 1: {1}, base + 2: {2}, base + 3: {3}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Holders: got %v, %v; want %v", got, err, want)
	}
	if n, err := t.FS.CountHoldings(req(Root), base+1, base+3); n != 3 {
		t.Errorf("CountHoldings: got %d, %v; want 3", n, err)
	}
	if own, err := t.FS.OwnerLocks(req(Root), f, vfs.LockOwner{3}); err != nil || len(own) != 1 || own[0].Client != base+3 {
		t.Errorf("OwnerLocks: got %v, %v; want the lock of owner 3", own, err)
	}
	t.ok(t.FS.Denied(req(Root), f, vfs.StateID{}, vfs.AccessRead))
	t.fails(t.FS.Denied(req(Root), f, vfs.StateID{9}, vfs.AccessRead), cluster.ELOCKED)

	// An exclusive NLM lock must reach the front-ends that have read delegations.
	w := &watcher{f: t.file("g")}
	defer t.FS.Watch(w)()
	t.drain()
	t.ok(t.FS.Open(req(Root), w.f))
	defer t.FS.Close(w.f)
	_, err = t.FS.Lock(req(Root), w.f, vfs.Lock{Client: base, Exclusive: true})
	t.ok(err)
	if !eventually(func() bool { _, changed := w.told(); return changed > 0 }) {
		t.Error("the lock was not reported as a change")
	}
	for i := range uint64(5) {
		t.ok(t.FS.ReleaseClient(t.Context(), base+i))
	}
}
