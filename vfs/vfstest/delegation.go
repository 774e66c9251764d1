package vfstest

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// A delegationWatcher counts the delegation notifications for one file.
type delegationWatcher struct {
	watcher
	delegated, recalled atomic.Int32
}

func (w *delegationWatcher) Delegated(f vfs.File) {
	if f == w.f {
		w.delegated.Add(1)
	}
}

func (w *delegationWatcher) Recalled(f vfs.File) {
	if f == w.f {
		w.recalled.Add(1)
	}
}

// testDelegations checks that a write delegation and other clients' recorded states exclude each
// other, and that front-ends with the file open are notified of grants and recalls.
func testDelegations(t *T) {
	f, g := t.file("f"), t.file("g")
	w := &delegationWatcher{f: f}
	defer t.FS.Watch(w)()
	told := func(what string, n *atomic.Int32, fn func()) {
		before := n.Load()
		fn()
		if !eventually(func() bool { return n.Load() > before }) {
			t.Errorf("%s: nobody is told", what)
		}
	}
	is := func(file vfs.File, client uint64, want bool) {
		got, err := t.FS.Delegated(req(Root), file, client)
		t.ok(err)
		if got != want {
			t.Errorf("delegated, for client %d: %v", client, got)
		}
	}
	deleg := vfs.State{
		Other: vfs.StateID{9}, Kind: vfs.StateDelegation, Client: 1,
		Access: vfs.ShareRead | vfs.ShareWrite, Deny: vfs.ShareRead | vfs.ShareWrite, Owner: []byte("who"),
	}
	lock := func(client uint64) error {
		_, err := t.FS.Lock(req(Root), f, vfs.Lock{Owner: vfs.LockOwner{byte(client)}, Client: client, End: 9})
		return err
	}
	is(f, 2, false)
	t.ok(t.FS.Open(req(Root), f))
	told("grant", &w.delegated, func() { t.ok(t.FS.PutState(req(Root), f, deleg)) })
	is(f, 1, false)
	is(f, 2, true)
	is(g, 2, false)
	if !t.FS.Delegating(f) {
		t.Error("nobody need ask")
	}
	t.ok(t.FS.PutState(req(Root), f, share(1, 1, vfs.ShareWrite, 0)))
	t.ok(lock(1))
	t.fails(t.FS.PutState(req(Root), f, share(2, 2, vfs.ShareWrite, 0)), cluster.EDELEG)
	t.fails(t.FS.PutState(req(Root), f, share(2, 2, vfs.ShareRead, vfs.ShareRead)), cluster.EDELEG)
	t.fails(lock(2), cluster.EDELEG)
	_, err := t.FS.Create(req(Root), t.Dir, "f", vfs.CreateArgs{
		Type: cluster.TypeRegular, How: vfs.Unchecked, Open: &vfs.State{Other: vfs.StateID{2}, Client: 2, Access: vfs.ShareWrite, Owner: []byte("o")},
		Attr: vfs.SetAttr{Mask: cluster.SetSize},
	})
	t.fails(err, cluster.EDELEG)
	told("recall", &w.recalled, func() { t.ok(t.FS.RecallDelegations(req(Root), f)) })
	for _, wait := range []bool{false, true} {
		t.ok(t.FS.DropState(req(Root), f, deleg.Other, wait))
		is(f, 2, false)
		t.ok(t.FS.DropState(req(Root), f, deleg.Other, true))
		if wait {
			break
		}
		t.ok(t.FS.PutState(req(Root), f, deleg))
	}
	t.ok(t.FS.PutState(req(Root), f, share(2, 2, vfs.ShareWrite, 0)))
	t.fails(t.FS.PutState(req(Root), f, deleg), cluster.ESHARE)
	t.ok(t.FS.DropState(req(Root), f, vfs.StateID{2}, true))
	t.ok(lock(2)) // both are shared
	t.fails(t.FS.PutState(req(Root), f, deleg), cluster.ESHARE)
	t.ok(t.FS.ReleaseClient(t.Context(), 2))
	t.ok(t.FS.PutState(req(Root), f, deleg))
	t.ok(t.FS.ReleaseClient(t.Context(), 1))
	is(f, 2, false)
	t.FS.Close(f)
}

// testCreateDelegated checks that Create records exactly the states that its result reports, and
// that it delegates neither a strict file nor one that exists.
func testCreateDelegated(t *T) {
	t.file("existing")
	for _, name := range []string{"new", "existing"} {
		deleg := vfs.State{Other: vfs.StateID{9}, Kind: vfs.StateDelegation, Client: 1, Access: vfs.ShareWrite, Deny: vfs.ShareRead | vfs.ShareWrite}
		made, err := t.FS.Create(req(Root), t.Dir, name, vfs.CreateArgs{
			Type: cluster.TypeRegular, Open: new(share(1, 1, vfs.ShareWrite, 0)), Delegation: &deleg, DelegationOnly: true,
		})
		t.ok(err)
		if made.Delegated && (!made.Created || made.Attr.Class.Consistency != cluster.Relaxed) {
			t.Errorf("%s: delegated %+v", name, made)
		}
		states, err := t.FS.States(req(Root), made.File)
		t.ok(err)
		if len(states) != 1 || (states[0].Kind == vfs.StateDelegation) != made.Delegated {
			t.Errorf("%s: Delegated is %v, and the states are %+v", name, made.Delegated, states)
		}
	}
	t.ok(t.FS.ReleaseClient(t.Context(), 1))
}

// testDelegatedTimes checks the rules for times from the holder of a delegation (RFC 9754 §5).
func testDelegatedTimes(t *T) {
	const past, future = vfs.Time(1e9), vfs.Time(1 << 62)
	f := t.file("f")
	set := func(cred vfs.Cred, mask vfs.SetMask, at vfs.Time) vfs.Attr {
		a, err := t.FS.Setattr(req(cred), f, vfs.SetAttr{Mask: cluster.SetDelegated | mask, Atime: at, Mtime: at}, true)
		t.ok(err)
		return a
	}
	both, other, was := cluster.SetAtime|cluster.SetMtime, vfs.Cred{UID: 7, GID: 7}, t.attr(f)
	if a := set(other, both, past); a != was {
		t.Errorf("another user's past time: got %+v, want %+v", a, was)
	}
	if a := set(Root, cluster.SetAtime, past); a.Atime != past || a.Ctime != was.Ctime || a.Change != was.Change {
		t.Errorf("the access time alone: got %+v after %+v", a, was)
	}
	if a := set(Root, both, past); a.Mtime != past || a.Ctime != was.Ctime || a.Change <= was.Change {
		t.Errorf("the owner's past time: got %+v after %+v", a, was)
	}
	if a := set(other, both, future); a.Mtime < was.Mtime || a.Mtime == future || a.Atime != a.Mtime || a.Ctime != a.Mtime {
		t.Errorf("another user's future time: got %+v, want the present", a)
	}
	if a := set(Root, both, future); a.Mtime != future || a.Atime != future || a.Ctime == future {
		t.Errorf("the owner's future time: got %+v", a)
	}
	_, err := t.FS.Setattr(req(other), f, vfs.SetAttr{Mask: cluster.SetDelegated | cluster.SetMode, Mode: 0o777}, true)
	t.fails(err, cluster.EINVAL)
	_, err = t.FS.Setattr(req(Root), t.Dir, vfs.SetAttr{Mask: cluster.SetDelegated | both}, true)
	t.fails(err, cluster.EINVAL)
}
