package faulttest

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// At most one entry has a junction. Its directory stays behind when the junction is removed,
// and snapshots, restores and rollbacks copy it like any empty directory, so the model ignores that.
const (
	junctionName = "junction"
	guestVolume  = "guest"
)

func junctionOf(entry string) api.JunctionRequest {
	return api.JunctionRequest{FilePath: api.NewFilePath(inMain(path.Join(entry, junctionName))), Volume: guestVolume}
}

// addJunction places the guest volume in an entry.
func addJunction(w *world) bool {
	name, e := w.someEntry(func(e *entry) bool { return !e.sealed && e.dataset == nil })
	if e == nil || w.junction != "" {
		return false
	}
	w.note("add a junction to %s", name)
	if !w.guest {
		administer(w, w.admin().CreateVolume, api.Volume{Name: guestVolume}, cluster.EEXIST)
		w.guest = true
	}
	nfs := w.nfs()
	if _, err := nfs.Mkdir(w.ctx(), w.handle(nfs, inMain(name)), junctionName, 0o755); !errors.Is(err, proto.ErrExist) {
		w.must(err)
	}
	if !w.interruptJunction(func(e *api.Endpoints) junctionCall { return e.AddJunction }, name) {
		administer(w, w.admin().AddJunction, junctionOf(name))
	}
	w.junction = name
	return true
}

// removeJunction takes the guest volume out of its entry, which a rule may then delete.
func removeJunction(w *world) bool {
	if w.junction == "" {
		return false
	}
	w.note("remove the junction of %s", w.junction)
	if w.interruptJunction(func(e *api.Endpoints) junctionCall { return e.RemoveJunction }, w.junction) {
		administer(w, w.admin().RemoveJunction, junctionOf(w.junction), cluster.ENOENT)
	}
	w.junction = ""
	return true
}

// interruptJunction crashes a node during or just after a change of the junction, and waits until
// the cluster has completed the change or never begun it. It reports whether the junction exists.
func (w *world) interruptJunction(change func(*api.Endpoints) junctionCall, entry string) (exists bool) {
	victim, done := w.pick(w.running()), make(chan struct{})
	call, ctx := change(&victim.node.Backend().Endpoints), w.ctx()
	go func() {
		defer close(done)
		_, _ = call(ctx, junctionOf(entry)) // the crash may interrupt it
	}()
	w.runUpTo(20 * time.Millisecond)
	victim.kill()
	<-done
	w.restartAfterCrash(victim)
	w.awaitWell()
	w.await(func() string {
		list := administer(w, w.admin().Junctions, "")
		if exists = len(list) > 0; exists && list[0].State != "active" {
			return fmt.Sprintf("the junction is unfinished: %+v", list)
		}
		return ""
	})
	return exists
}

type junctionCall = func(context.Context, api.JunctionRequest) (api.Junction, error)

// useJunction checks that the junction leads to its volume, and that clients cannot disturb it.
func useJunction(w *world) bool {
	if w.junction == "" {
		return false
	}
	w.note("use the junction of %s", w.junction)
	nfs, dir := w.nfs(), path.Join(w.junction, junctionName)
	if !slices.Equal(w.handle(nfs, inMain(dir)), w.handle(nfs, "/"+guestVolume)) {
		w.fail("%s does not lead to its volume", dir)
	}
	for _, err := range []error{w.remove(dir), w.rename(w.junction, w.newEntryName(path.Dir(w.junction)))} {
		if !errors.Is(err, proto.ErrPerm) && !errors.Is(err, proto.ErrRofs) {
			w.fail("moving or removing %s has the result %v", dir, err)
		}
	}
	return true
}

func removeGuest(w *world) {
	if useJunction(w) {
		administer(w, w.admin().RemoveJunction, junctionOf(w.junction), cluster.ENOENT)
		w.junction = ""
	}
	if w.guest {
		administer(w, w.admin().DeleteVolume, api.VolumeRequest{Volume: guestVolume, Now: true}, cluster.ENOENT)
	}
}
