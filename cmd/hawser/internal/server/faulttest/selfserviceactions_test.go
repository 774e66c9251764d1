package faulttest

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/selfservice"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// This file has the actions of self-service. They run as root on a client, which owns the model's files, and is
// still only a user of the mount. No action leaves a seal behind, because a later rule would end it.

// someServicedEntry is someEntry once ownExport is in force.
func (w *world) someServicedEntry(match func(*entry) bool) (string, *entry) {
	var list []api.Export
	w.retry("export list", func() (err error) {
		list, err = w.admin().Exports(w.ctx())
		return err
	})
	if !slices.ContainsFunc(list, func(e api.Export) bool { return strings.Contains(e.Clients[0], "self_service") }) {
		return "", nil
	}
	return w.someEntry(match)
}

func (w *world) readReport(name string, report vfs.Report) (map[string]string, error) {
	nfs := w.nfs()
	control, err := nfs.Walk(w.ctx(), inMain(path.Join(name, vfs.ControlDir)))
	if err != nil {
		return nil, err
	}
	f, _, err := nfs.Open(w.ctx(), control, string(report), &client.OpenHow{})
	if err != nil {
		return nil, err
	}
	text, err := f.ReadAll(w.ctx())
	return selfservice.Parse(text), errors.Join(err, f.Close(w.ctx()))
}

func (w *world) report(name string, report vfs.Report) map[string]string {
	values, err := w.readReport(name, report)
	w.must(err)
	return values
}

func (w *world) control(name, entry string) error {
	nfs := w.nfs()
	return errOf(nfs.Mkdir(w.ctx(), w.handle(nfs, inMain(path.Join(name, vfs.ControlDir))), entry, 0o755))
}

// inspectAsUser compares the reports of an entry with the model, and checks that an administrator's seal stays.
func inspectAsUser(w *world) bool {
	name, e := w.someServicedEntry(func(e *entry) bool { return e.dataset != nil }) // it is likely to be cold
	if e == nil || w.rng.IntN(2) == 0 {
		name, e = w.someServicedEntry(anyEntry)
	}
	if e == nil {
		return false
	}
	w.note("inspect and warm %s as a user", name)
	size, counted := 0, map[*file]bool{}
	for _, f := range e.files {
		if !counted[f] {
			size, counted[f] = size+len(f.data), true
		}
	}
	scan, usage := w.report(name, vfs.ReportScan), w.report(name, vfs.ReportUsage)
	if scan["logical_bytes"] != fmt.Sprint(size) || scan["files"] != usage["files"] {
		w.fail("got the scan %v and the usage %v, want %d bytes", scan, usage, size)
	}
	w.await(func() string { // data may be moving to or from the bucket
		cold, coldBytes := w.report(name, vfs.ReportStatus)["cold"], w.report(name, vfs.ReportScan)["cold_bytes"]
		if (cold == "yes") != (coldBytes != "0") {
			return fmt.Sprintf("%s has cold=%s with %s cold bytes", name, cold, coldBytes)
		}
		return ""
	})
	w.retry("a warm-up", func() error { return errOf(w.readReport(name, vfs.ReportWarm)) })
	if status := w.report(name, vfs.ReportStatus); (status["seal"] == selfservice.SealSealed) != e.sealed {
		w.fail("got the status %v, want sealed=%v", status, e.sealed)
	}
	if !e.sealed {
		return true
	}
	if err := w.remove(path.Join(name, vfs.ControlDir, vfs.ControlSeal)); !errors.Is(err, proto.ErrPerm) {
		w.fail("a user's unseal of an administrator's seal has the result %v", err)
	}
	return true
}

// tuneAsUser sets the read-ahead and old_versions of an entry, and checks that its copies cannot be set.
func tuneAsUser(w *world) bool {
	name, e := w.someServicedEntry(func(e *entry) bool { return !e.sealed })
	if e == nil {
		return false
	}
	value, _ := oneOf(w.rng, []string{"none", "2MiB", "adaptive"})
	w.note("set readahead=%s on %s as a user", value, name)
	w.must(w.control(name, "readahead="+value))
	value, _ = oneOf(w.rng, []string{"shared", "private", "inherit"})
	w.note("set old_versions=%s on %s as a user", value, name)
	w.must(w.control(name, "old_versions="+value))
	if err := w.control(name, "copies=1"); !errors.Is(err, proto.ErrPerm) {
		w.fail("a user's copies=1 has the result %v", err)
	}
	return true
}

// sealAsUser seals an entry, which a rule or a link to another entry must prevent. The user then ends the seal,
// or a new rule does.
func sealAsUser(w *world) bool {
	name, e := w.someServicedEntry(func(e *entry) bool { return !w.live.touches(e, isSealed) })
	if e == nil {
		return false
	}
	w.note("seal %s as a user", name)
	area, linked := path.Dir(name), w.hasOutsideLinks(name)
	err := w.control(name, vfs.ControlSeal)
	if w.rules[area] {
		if !errors.Is(err, proto.ErrPerm) {
			w.fail("a user's seal below a rule has the result %v", err)
		}
		return true
	}
	w.must(err)
	w.disturb()
	var status map[string]string
	w.await(func() string {
		if status = w.report(name, vfs.ReportStatus); status["seal"] == selfservice.SealSealing {
			return fmt.Sprintf("%s has the status %v", name, status)
		}
		return ""
	})
	switch {
	case linked && status["blocker"] == "link":
		return true
	case status["seal"] != selfservice.SealSealed || w.live.sharesFiles(e):
		w.fail("got the status %v for an entry with linked=%v", status, linked)
	}
	w.succeeded(w.write(path.Join(name, w.newName("f")), 0, []byte("x")), true)
	if w.rng.IntN(4) == 0 {
		w.setRuleOf(area)
	} else {
		w.must(w.remove(path.Join(name, vfs.ControlDir, vfs.ControlSeal)))
	}
	w.disturb()
	w.await(func() string { return w.unlessInState(name, api.DatasetWritable) })
	return true
}

// hasOutsideLinks reports whether a file of an entry has a name elsewhere. The model does not know those in the trash.
func (w *world) hasOutsideLinks(name string) bool {
	nfs, e := w.nfs(), w.live[name]
	names := map[*file]uint32{}
	for _, f := range e.files {
		names[f]++
	}
	return slices.ContainsFunc(sortedKeys(e.files), func(base string) bool {
		attrs, err := nfs.Getattr(w.ctx(), w.handle(nfs, inMain(path.Join(name, base))), proto.AttrNumlinks)
		w.must(err)
		return attrs.Numlinks > names[e.files[base]]
	})
}
