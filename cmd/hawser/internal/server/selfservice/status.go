package selfservice

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/parse"
)

const (
	none = "none"
	// maxShownPath bounds the quoted path in a status, in bytes.
	maxShownPath = 600
)

// The values of the key seal.
const (
	SealNone      = none
	SealSealing   = "sealing"
	SealSealed    = "sealed"
	SealUnsealing = "unsealing"
	SealFailed    = "failed"
)

// A blocker is a value of the key blocker.
type blocker string

const (
	byNothing blocker = none
	byWriter  blocker = "open"
	byNodes   blocker = "nodes"
	byOwner   blocker = "owner"
	byLink    blocker = "link"
	byBusy    blocker = "busy"
	byExport  blocker = "export"
	bySeal    blocker = "seal"
	byDepth   blocker = "depth"
	byRule    blocker = "rule"
	byImport  blocker = "import"
	byLimit   blocker = "limit"
	byStandby blocker = "standby"
)

var blockerTexts = map[blocker]string{
	byWriter:  "a file is open for writing",
	byNodes:   "waiting for the cluster's nodes and their clients",
	byOwner:   "a file or directory belongs to another user",
	byLink:    "a file has a hard link outside the tree",
	byBusy:    "a file has stayed open for writing in a tree with hard links",
	byExport:  "the tree contains an exported directory",
	bySeal:    "a part of the tree is in another sealed dataset",
	byDepth:   "the tree is too deep",
	byRule:    "a lifecycle or purge rule covers the tree",
	byImport:  "an import or a migration is filling the tree",
	byLimit:   "the owner, or all users together, have too many seals in the volume",
	byStandby: "the volume is a read-only standby",
}

// ExplainBlocker returns in words what blocks a seal according to the values of a status, or "".
func ExplainBlocker(status map[string]string) string {
	words := blockerTexts[blocker(status["blocker"])]
	if path := status["blocker_path"]; words != "" && path != none {
		return words + ": " + path
	}
	return words
}

func (x *subject) status(ctx context.Context) (t text, _ error) {
	v := x.volume.View()
	rules, err := x.rules()
	if err != nil {
		return nil, err
	}
	hasCold := slices.ContainsFunc(v.RemoteUsage(), func(u volume.RemoteUsage) bool { return u.Offloaded+u.Imported > 0 })
	var found findings
	if hasCold || rules.Purges() {
		found, err = x.survey(ctx, rules)
	}
	if err != nil {
		return nil, err
	}
	x.describeClass(&t)
	switch {
	case found.Cold > 0:
		t.add("cold", "yes")
	case found.partial && hasCold:
		t.add("cold", "unknown")
	default:
		t.add("cold", "no")
	}
	if err := x.describeSeal(&t, v, rules); err != nil {
		return nil, err
	}
	x.describeQuota(&t, v)
	age := none
	if after := rules.PurgeAfter(); after > 0 {
		age = parse.FormatAge(after)
	}
	t.add("purge_after", age)
	found.partial = found.partial && rules.Purges()
	t.add("purge_next", found.purgeNext())
	t.noteJunctions(v, x.dir.Ino)
	return t, nil
}

func (x *subject) describeClass(t *text) {
	c := x.dir.Class
	t.add("consistency", c.Consistency.String())
	t.addCount("copies", uint64(c.Copies))
	t.add("ec", c.Code.String())
	t.add("disk", c.Disk.String())
	t.add("unit", c.Unit.String())
	t.add("readahead", c.ReadAhead.String())
	t.add("old_versions", c.OldVersions.String())
	t.add("remote", x.remoteName(c.Remote))
}

func (x *subject) remoteName(id cluster.RemoteID) string {
	if id == 0 {
		return none
	}
	if registry, err := x.cfg.Member.Registry(); err == nil {
		if remote, ok := registry.Remote(id); ok {
			return remote.Name
		}
	}
	return "unknown"
}

// describeQuota adds the innermost tree that has limits, and the room that all enclosing trees leave.
func (x *subject) describeQuota(t *text, v volume.View) {
	var inner volume.Quota
	left := volume.Usage{Bytes: math.MaxUint64, Inodes: math.MaxUint64}
	for _, q := range slices.Backward(v.QuotasOf(x.dir.Ino)) {
		if q.Kind != volume.QuotaTree || q.Limits == (volume.Limits{}) {
			continue
		}
		inner = q.At(x.volume.Now())
		room := inner.Headroom()
		left = volume.Usage{Bytes: min(left.Bytes, room.Bytes), Inodes: min(left.Inodes, room.Inodes)}
	}
	add := func(key string, n uint64, applies bool) {
		if applies {
			t.addCount(key, n)
		} else {
			t.add(key, none)
		}
	}
	describe := func(prefix string, used, soft, hard, left uint64) {
		add(prefix+"_used", used, inner.Set)
		add(prefix+"_soft", soft, soft != 0)
		add(prefix+"_hard", hard, hard != 0)
		add(prefix+"_left", left, left != math.MaxUint64)
	}
	describe("quota_bytes", inner.Used.Bytes, inner.Soft.Bytes, inner.Hard.Bytes, left.Bytes)
	describe("quota_files", inner.Used.Inodes, inner.Soft.Inodes, inner.Hard.Inodes, left.Inodes)
}

func (x *subject) describeSeal(t *text, v volume.View, rules *lifecycle.Forecast) error {
	s, _ := v.SealOf(&x.dir)
	state, why := stageOf(&s)
	root, by, path := none, none, none
	if s.ID != 0 {
		root, by = "above", "administrator"
	}
	if s.User.Set {
		by = strconv.FormatUint(uint64(s.User.UID), 10)
	}
	if s.Dir == x.dir.Ino {
		root = "here"
	}
	if !s.State.Active() {
		refusal, err := x.refusal(v, rules)
		if err != nil {
			return err
		}
		if refusal != byNothing {
			why, s.Obstacle = refusal, ""
		}
	}
	if s.Dir == x.dir.Ino && s.Obstacle != "" {
		path = shownPath(v, x.exported(x.volume), &x.dir, s.Obstacle)
	}
	t.add("seal", state)
	t.add("seal_root", root)
	t.add("seal_by", by)
	t.add("blocker", string(why))
	t.add("blocker_path", path)
	return nil
}

// stageOf returns the state of a seal, which may be the zero Seal, and what it waits for or has failed at.
func stageOf(s *volume.Seal) (string, blocker) {
	switch s.State {
	case volume.SealMarking:
		if s.Obstacle != "" {
			return SealSealing, byWriter
		}
		return SealSealing, byNothing
	case volume.SealFlushing:
		return SealSealing, byNodes
	case volume.Sealed, volume.SealRefreshing:
		return SealSealed, byNothing
	case volume.Unsealing:
		if s.Reopening {
			return SealSealed, byNothing
		}
		return SealUnsealing, byNodes
	case volume.SealOverlaps:
		return SealFailed, bySeal
	case volume.SealTooDeep:
		return SealFailed, byDepth
	case volume.SealForeign:
		return SealFailed, byOwner
	case volume.SealLinked:
		return SealFailed, byLink
	case volume.SealBusy:
		return SealFailed, byBusy
	}
	return SealNone, byNothing
}

// refusal returns why the directory's owner could not even begin a seal.
func (x *subject) refusal(v volume.View, rules *lifecycle.Forecast) (blocker, error) {
	switch errno := v.UserSealRefusal(&x.dir, volume.UserSealing(x.dir.UID)); {
	case errno == cluster.EROFS && !v.UnderSeal(x.dir.Ino) && v.Immutable(x.dir.Ino):
		return byStandby, nil
	case errno == cluster.EDQUOT:
		return byLimit, nil
	case errno != cluster.OK:
		return bySeal, nil
	case rules.Any():
		return byRule, nil
	case x.exported(x.volume).anyBelow(v, x.dir.Ino):
		return byExport, nil
	case !lifecycle.HasUnfinished(v):
		return byNothing, nil
	}
	path, err := pathOf(v, x.dir.Ino)
	if err == nil && lifecycle.BeingFilled(v, path) {
		return byImport, nil
	}
	return byNothing, err
}

// shownPath quotes as much of a path below dir as everybody may see who may list dir, and replaces the rest with
// "...". It cannot depend on the reader, because another user of the same client may get the text from its cache.
// A name that is no longer in its place is left out too, because its permissions are unknown. So are the names
// in an inner export, which may refuse the reader.
func shownPath(v volume.View, exported dirSet, dir *cluster.Attr, path string) string {
	var shown string
	at := *dir
	for name := range strings.SplitSeq(path, "/") {
		e, found := v.Lookup(at.Ino, name)
		inOtherExport := exported[at.Ino] && at.Ino != dir.Ino
		if !found || inOtherExport || !asOpenAs(&at, dir) || len(strconv.Quote(shown+name)) > maxShownPath {
			return strconv.Quote(shown + "...")
		}
		at, _ = v.Inode(e.Ino)
		shown += name + "/"
	}
	return strconv.Quote(path)
}

// asOpenAs reports whether all users who may list the directory outer may also list the directory a.
func asOpenAs(a, outer *cluster.Attr) bool {
	const list = 0o555
	public := a.ACL == "" && a.Mode&list == list
	alike := a.UID == outer.UID && a.GID == outer.GID && a.ACL == outer.ACL
	return public || alike && (a.Mode == outer.Mode || a.ACL == "" && outer.Mode&list&^a.Mode == 0)
}
