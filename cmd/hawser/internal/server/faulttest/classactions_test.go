package faulttest

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// This file has the actions of conversions, the cold tier and quotas.

func convert(w *world) bool {
	class, _ := oneOf(w.rng, []api.Class{{Copies: 1, Code: "none"}, {Copies: 2, Code: "none"}, {Copies: 3, Code: "none"}, {Copies: 2, Code: "2+1"}})
	return w.convertSomething(class)
}

func offload(w *world) bool {
	return w.convertSomething(api.Class{Remote: remoteName, RemoteAfter: "1s"})
}

func recall(w *world) bool { return w.convertSomething(api.Class{Remote: "none"}) }

// convertSomething starts to convert an area or an entry. Earlier conversions may still be running.
func (w *world) convertSomething(class api.Class) bool {
	dir, e := w.someEntry(anyEntry)
	if e == nil || w.rng.IntN(2) == 0 {
		dir = w.someArea()
	}
	w.note("convert %s to copies=%d ec=%q remote=%q", dir, class.Copies, class.Code, class.Remote)
	class.Path, class.Convert = inMain(dir), true
	class = administer(w, w.admin().SetClass, class)
	for name, e := range w.live {
		switch {
		case !strings.HasPrefix(name+"/", dir+"/"):
		case w.live.touches(e, isBusy):
			e.expectCopies(0)
		default:
			e.expectCopies(class.Copies)
		}
	}
	return true
}

func (e *entry) expectCopies(n uint8) {
	for _, f := range e.files {
		f.copies = n
	}
}

const ampleQuota = 1 << 30

func (w *world) limit(area string, size uint64) {
	w.note("limit %s to %d bytes", area, size)
	administer(w, w.admin().SetQuota, api.QuotaRequest{Path: inMain(area), Size: &size})
	w.quotas[area] = true
}

func setQuota(w *world) bool {
	w.limit(w.someArea(), ampleQuota)
	return true
}

func removeQuota(w *world) bool {
	area, ok := oneOf(w.rng, sortedKeys(w.quotas))
	if !ok || w.rng.IntN(2) == 0 {
		return false
	}
	w.note("remove the quota of %s", area)
	w.retry("quota remove", func() error { return w.admin().RemoveQuota(w.ctx(), api.QuotaRequest{Path: inMain(area)}) })
	delete(w.quotas, area)
	return true
}

// leastUsage returns the bytes that a quota must count for f. Its zeros may be holes, which are free.
func (f *file) leastUsage() int {
	return len(f.data) - bytes.Count(f.data, []byte{0})
}

// exceedQuota lowers a limit for a while. A copy must then fail without changing anything,
// and the jobs that move data must go on.
func exceedQuota(w *world) bool {
	from, f := w.someFile()
	dir, e := w.someEntry(func(e *entry) bool { return !e.sealed })
	if f == nil || f.leastUsage() < 2 || e == nil {
		return false
	}
	area, to := path.Dir(dir), path.Join(dir, w.newName("f"))
	for _, name := range w.live.names(func(e *entry) bool { return e.state == appearing }) {
		if path.Dir(name) == area {
			return false // its restore would fail permanently
		}
	}
	w.limit(area, 1)
	w.disturb()
	w.await(func() string {
		if q, err := w.admin().Quota(w.ctx(), api.QuotaRequest{Path: inMain(area)}); err != nil || q.Counting {
			return fmt.Sprintf("the quota of %s is not counted: %v", area, err)
		}
		return ""
	})
	w.note("clone %s to %s", from, to)
	if err := w.copyRange(inMain(from), f, 0, len(f.data), to, 0); !errors.Is(err, proto.ErrDquot) {
		w.fail("a copy beyond the quota has the result %v", err)
	}
	w.addFile(to, &file{})
	w.limit(area, ampleQuota)
	return true
}

// outlastGrace gives a new user a file above the default's soft limit. Whichever nodes fail meanwhile,
// the grace period must keep its end, and the file can then grow only after the user is exempted.
// The default stays, so that the other features run while the whole volume is counted.
func outlastGrace(w *world) bool {
	each := api.QuotaRequest{Path: inMain(""), Kind: api.QuotaEachUser, SoftSize: new(uint64(ampleQuota)), Grace: new(2 * time.Second)}
	name, data := w.newName("owned"), []byte("12")
	user := api.QuotaRequest{Path: each.Path, Kind: api.QuotaUser, ID: uint32(70_000 + w.serial), SoftSize: new(uint64(1))}
	w.note("user %d outlasts a grace period with %s", user.ID, name)
	administer(w, w.admin().SetQuota, each)
	w.must(w.write(name, 0, data))
	w.must(w.nfs().Setattr(w.ctx(), w.handle(w.nfs(), inMain(name)), client.Stateid{}, &client.SetAttr{Owner: new(fmt.Sprint(user.ID))}))
	if q := administer(w, w.admin().Quota, user); !q.Inherited || q.UsedBytes != 2 || q.SoftSize != ampleQuota {
		w.fail("the user has the quota %+v", q)
	}
	end := administer(w, w.admin().SetQuota, user).GraceUntil
	w.disturb()
	w.await(func() string {
		if q, err := w.admin().Quota(w.ctx(), user); err != nil || q.State != api.QuotaFull || !q.GraceUntil.Equal(end) {
			return fmt.Sprintf("got %+v, %v; want a grace period that has ended at %v", q, err, end)
		}
		return ""
	})
	if err := w.write(name, len(data), data); !errors.Is(err, proto.ErrDquot) {
		w.fail("a write after the grace period has the result %v", err)
	}
	user.SoftSize = new(uint64(0))
	administer(w, w.admin().SetQuota, user)
	w.must(w.write(name, len(data), data))
	w.must(w.remove(name))
	return true
}
