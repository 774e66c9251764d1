package faulttest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestUpkeepKeepsValidators writes a small and a large relaxed file, and then has their data packed, converted,
// repaired, offloaded and recalled. After each step, all nodes must show the times and the change attribute that the writer
// has seen. A seal and an unseal must each change the ctime and the change attribute, but not the mtime.
func TestUpkeepKeepsValidators(t *testing.T) {
	scenario(t, "four", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 4)
		defer w.unmount()
		w.mkdir("two/kept")
		u := &upkeep{world: w, shown: map[string]validators{}}
		u.writeUnstably("two/kept/small", 8<<10)
		u.writeUnstably("two/kept/large", 100<<10)
		u.step("packing", func(api.FileBlob) bool { return true })
		convert := func(class api.Class) {
			class.Path, class.Convert = inMain("two"), true // the small file shares its blob with others
			administer(w, w.admin().SetClass, class)
		}
		convert(api.Class{Copies: 3})
		u.step("a conversion", func(b api.FileBlob) bool { return len(b.Copies) == 3 })

		lost := administer(w, u.describe, "two/kept/large").Blobs[0].Copies[0].Store
		w.retry("disk drain", func() error { return w.admin().DrainDisk(w.ctx(), api.DiskRequest{Store: lost}) })
		u.step("repair", func(b api.FileBlob) bool {
			return !slices.ContainsFunc(b.Copies, func(c api.FileCopy) bool { return c.Store == lost || !c.There })
		})
		convert(api.Class{Copies: 2, Code: "2+1"})
		u.step("encoding", func(b api.FileBlob) bool { return b.Need == 2 || b.Len < 64<<10 }) // a small blob stays replicated
		convert(api.Class{Remote: remoteName, RemoteAfter: "1s"})
		u.step("the cold tier", func(b api.FileBlob) bool { return b.State == "offloaded" })
		convert(api.Class{Remote: "none"})
		u.step("a recall", func(b api.FileBlob) bool { return b.Remote == "" })

		administer(w, w.admin().Seal, inMain("two/kept"))
		u.awaitNewRights("the seal")
		administer(w, w.admin().Unseal, api.UnsealRequest{Path: inMain("two/kept"), Confirmed: true})
		u.awaitNewRights("the unseal")
	})
}

// validators are the attributes by which clients validate their caches.
type validators struct {
	change, size uint64
	mtime, ctime int64
}

// An upkeep has the validators that the files of TestUpkeepKeepsValidators must show.
type upkeep struct {
	*world
	shown map[string]validators
}

func (u *upkeep) validators(nfs *client.Client, name string) validators {
	a, err := nfs.Getattr(u.ctx(), u.handle(nfs, inMain(name)))
	u.must(err)
	return validators{a.Change, a.Size, a.Mtime.UnixNano(), a.Ctime.UnixNano()}
}

func (u *upkeep) describe(ctx context.Context, name string) (api.File, error) {
	return u.admin().File(ctx, inMain(name), false)
}

func (u *upkeep) writeUnstably(name string, size int) {
	nfs := u.nfs()
	u.must(u.modify(nfs, name, func(f *client.File) error {
		_, err := f.Write(u.ctx(), 0, bytes.Repeat([]byte("x"), size), proto.Unstable)
		u.shown[name] = u.validators(nfs, name)
		time.Sleep(time.Second)
		return err
	}))
	u.check("the close")
}

// step waits until each file has blobs, and done holds for all of them.
func (u *upkeep) step(what string, done func(api.FileBlob) bool) {
	u.note("%s", what)
	u.await(func() string {
		for name := range u.shown {
			f, err := u.describe(u.ctx(), name)
			if len(f.Blobs) == 0 || slices.ContainsFunc(f.Blobs, func(b api.FileBlob) bool { return !done(b) }) {
				return fmt.Sprintf("%s has not reached %s: %+v (error: %v)", what, name, f, err)
			}
		}
		return ""
	})
	u.check(what)
}

func (u *upkeep) check(after string) {
	for name, want := range u.shown {
		for _, m := range u.running() {
			if got := u.validators(u.nfsOf(m), name); got != want {
				u.fail("after %s, %s shows %s with %+v, want %+v", after, m, name, got, want)
			}
		}
	}
}

// awaitNewRights waits until a node shows that the access rights of each file have changed.
func (u *upkeep) awaitNewRights(what string) {
	nfs := u.nfs()
	for name, old := range u.shown {
		u.await(func() string {
			got := u.validators(nfs, name)
			if got.change <= old.change || got.ctime == old.ctime || got.mtime != old.mtime {
				return fmt.Sprintf("%s has taken %s from %+v to %+v", what, name, old, got)
			}
			u.shown[name] = got
			return ""
		})
	}
}
