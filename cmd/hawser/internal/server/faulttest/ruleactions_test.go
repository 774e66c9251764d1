package faulttest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
)

// The rules act only on entries that have a marker file, so the model knows what they delete.
const (
	marker     = "done"
	pinName    = "best" // the symbolic link that keeps an entry
	copyPrefix = "copies/"
)

// setRule gives an area a rule that copies and deletes finished entries, and may first move them.
func setRule(w *world) bool {
	w.setRuleOf(w.someArea())
	return true
}

func (w *world) setRuleOf(area string) {
	rule := lifecycle.Rule{Match: "e*", Marker: marker, Settle: time.Second, DeleteAfter: time.Second, CopyTo: copyRemoteName + ":" + copyPrefix + area}
	rule.NoTrash = true // the model expects the space back
	if w.rng.IntN(2) == 0 {
		rule.Remote, rule.RemoteAfter, rule.DeleteAfter = remoteName, time.Second, 8*time.Second
	}
	w.note("set the rule of %s with remote=%q", area, rule.Remote)
	administer(w, w.admin().SetLifecycleRule, api.LifecycleRule{Path: inMain(area), Rule: rule, Confirmed: true})
	w.rules[area] = true
}

func removeRules(w *world) {
	for _, area := range sortedKeys(w.rules) {
		administer(w, w.admin().RemoveLifecycleRule, api.LifecycleRule{Path: inMain(area), Match: "e*", Confirmed: true}, cluster.ENOENT)
	}
	clear(w.rules)
}

// finishEntry writes an entry's marker, in an area with a rule.
func finishEntry(w *world) bool { return w.finishSome(anyEntry) }

func (w *world) finishSome(match func(*entry) bool) bool {
	name, e := w.someEntry(func(e *entry) bool { return match(e) && !e.sealed && e.files[marker] == nil })
	if e == nil {
		return false
	}
	if area := path.Dir(name); !w.rules[area] {
		w.setRuleOf(area)
	}
	w.createFile(path.Join(name, marker))
	return true
}

// pinEntry points the symbolic link of an area to another entry.
func pinEntry(w *world) bool {
	name, e := w.someEntry(anyEntry)
	if e == nil {
		return false
	}
	w.note("point %s to %s", pinName, name)
	area, nfs := path.Dir(name), w.nfs()
	_, err := nfs.Symlink(w.ctx(), w.parent(nfs, name), "new", path.Base(name))
	w.must(err)
	w.must(w.rename(path.Join(area, "new"), path.Join(area, pinName)))
	w.pinned[area] = name
	return true
}

// expired reports whether a rule must delete an entry.
func (w *world) expired(name string) bool {
	e, area := w.live[name], path.Dir(name)
	return w.rules[area] && e.files[marker] != nil && !e.restored && w.junction != name && w.pinned[area] != name && !w.live.touches(e, isSealed)
}

// applyRules expects the deletion of each entry that has expired.
func (w *world) applyRules() {
	for _, name := range w.live.names(isSteady) {
		if !w.expired(name) {
			continue
		}
		w.note("%s has expired", name)
		w.live[name].state = vanishing
		w.expect(entryJob, func() string {
			if w.remains(name) {
				rules, _ := w.admin().LifecycleRules(w.ctx(), inMain(path.Dir(name)))
				return fmt.Sprintf("%s is not deleted by %+v", name, rules)
			}
			w.checkCopy(name)
			w.forget(name)
			return ""
		})
	}
}

// remains reports whether an entry exists, or may be the one that its rule has hidden and can still bring back.
func (w *world) remains(name string) bool {
	nfs := w.nfs()
	for base := range w.list(nfs, w.parent(nfs, name)) {
		if base == path.Base(name) || strings.HasPrefix(base, ".hawser-deleting-") {
			return true
		}
	}
	return false
}

// copyNames returns the names of the complete copies of an area's entries.
func (w *world) copyNames(area string) (names []string) {
	for _, key := range w.bucket.keysBelow(copyPrefix + area + "/.hawser-manifests/") {
		names = append(names, strings.TrimSuffix(path.Base(key), ".json"))
	}
	return names
}

// unfinishedAtRecovery returns the keys of the claims that were first written before the main volume's last recovery,
// and of their objects. A rule must keep those.
func (w *world) unfinishedAtRecovery() map[string]bool {
	const leastSkippedWriters = 1 << 19 // a recovery skips more ids, and no test uses as many
	keys := map[string]bool{}
	for _, key := range w.bucket.keysBelow(copyPrefix) {
		prefix, _, isClaim := strings.Cut(key, ".hawser-partial/")
		data, exists := w.bucket.Get(key)
		if !isClaim || !exists {
			continue
		}
		firstData := data
		if noted, rewritten := w.bucket.firstClaims.Load(key); rewritten {
			firstData = noted.([]byte)
		}
		var first, claim struct {
			Objects []struct {
				Key     string
				History cluster.WriterID
			}
		}
		replica, err := w.leader(mainVolume).node.Member().Volume(mainVolume)
		if err := errors.Join(err, json.Unmarshal(firstData, &first), json.Unmarshal(data, &claim)); err != nil {
			w.t.Fatal(err)
		}
		for _, o := range first.Objects {
			if fsm.NextWriter(replica.View().Reader) > o.History+leastSkippedWriters {
				keys[key] = true
			}
		}
		if !keys[key] {
			continue
		}
		for _, o := range claim.Objects {
			keys[prefix+o.Key] = true
		}
	}
	return keys
}

// checkCopy checks that the bucket has a complete copy of an entry as it was last.
func (w *world) checkCopy(name string) {
	w.t.Helper()
	for _, copyName := range w.copyNames(path.Dir(name)) {
		base, _, _ := strings.Cut(copyName, "~")
		equal := base == path.Base(name)
		for fileName, f := range w.live[name].files {
			data, ok := w.bucket.Get(copyPrefix + path.Join(path.Dir(name), copyName, fileName))
			equal = equal && ok && bytes.Equal(data, f.data)
		}
		if equal {
			return
		}
	}
	w.fail("%s was deleted without a copy; the bucket has %q", name, w.bucket.keysBelow(copyPrefix))
}
