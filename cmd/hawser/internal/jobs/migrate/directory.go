package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

const (
	maxDepth = 1000
	// A finished subtree gets a note if it has this many entries or bytes. A smaller one is cheaper to walk again.
	notedEntries, notedBytes = 256, 256 << 20
)

// A directory is one that the walk is bringing up to date.
type directory struct {
	*pass
	parent *directory // nil for the root
	entry  source.Entry
	name   string // the path below the root, or "."
	depth  int

	file    source.File
	details source.Details
	ino     cluster.Ino
	foreign bool // its copy gets foreignStamp
	batch   []Part
	pending uint64 // bytes that the batch may have to read
	maxBlob uint64
	running sync.WaitGroup // its transfers and subdirectories

	present   listing
	postponed []source.Entry // subdirectories that wait for the others; see mustPostpone
	backlog   backlog
	listWalk

	wasDeferred bool // see displace.go

	opens      bool        // its new permissions may admit more users
	holdsStale atomic.Bool // a copy in or below it is gone from the source, and stays

	guard    sync.Mutex
	subtree  Totals
	findings []volume.JobNote // that are not committed yet
}

func (p *pass) walk(ctx context.Context, tree *source.Tree) error {
	if p.isInDestination(&tree.Entry) {
		return durable.Permanent(errors.New("the source is within the destination, so the migration would change it"))
	}
	root := &directory{pass: p, entry: tree.Entry, name: ".", file: p.adapted(tree.Root), ino: p.Root}
	root.scope = p.rootScope()
	err := p.recognize(ctx)
	if err == nil {
		err = root.sync(ctx, func() {})
	}
	if err == nil && !root.backlog.isEmpty() {
		err = root.clearBacklog(ctx)
	}
	if err == nil {
		err = root.reportMissingLinks(ctx)
	}
	if f, ok := errors.AsType[*Finding](err); ok && f.Kind != Changed {
		return durable.Permanent(err)
	}
	return err
}

// isInDestination reports whether a directory of the source is the destination or lies below it, as it
// can if the source is an export of this cluster.
func (p *pass) isInDestination(e *source.Entry) bool {
	v := p.Volume.View()
	a, exists := v.Inode(cluster.Ino(e.ID))
	if !exists || a.Type != cluster.TypeDirectory || a.Ctime != e.Ctime {
		return false
	}
	for exists && a.Ino != p.Root && a.Ino != a.Parent {
		a, exists = v.Inode(a.Parent)
	}
	return a.Ino == p.Root
}

// sync brings the directory and everything below it up to date, except for what it leaves in its
// backlog. It calls listed when it has nothing more to read, and only waits for others.
func (d *directory) sync(ctx context.Context, listed func()) (err error) {
	if d.details, err = d.file.Details(ctx); err != nil {
		return inSource(ctx, err)
	}
	leave, err := d.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	if err := d.prepare(ctx); err != nil {
		return err
	}
	if err := d.record(ctx, d.name, Totals{Directories: 1}, lossOf(d.details.Lost)); err != nil {
		return err
	}
	err = d.join(ctx, d.list(ctx), listed)
	if err == nil && len(d.postponed) > 0 {
		err = d.join(ctx, d.descendPostponed(ctx), listed)
	}
	if err == nil {
		err = d.prune(ctx)
	}
	d.backlog.finishes = err == nil
	if err := d.commitFindings(ctx); err != nil {
		return err
	}
	if err != nil || !d.backlog.isEmpty() {
		return err
	}
	return d.finish(ctx)
}

// join waits for the directory's transfers and subdirectories, after calling idle. err is the result
// of starting them.
func (d *directory) join(ctx context.Context, err error, idle func()) error {
	if _, ok := errors.AsType[*Finding](err); err != nil && !ok {
		d.abort(err)
	}
	idle()
	d.running.Wait()
	return cmp.Or(ctx.Err(), err)
}

func lossOf(lost []string) *Finding {
	if len(lost) == 0 {
		return nil
	}
	return &Finding{Lossy, strings.Join(lost, "; ")}
}

// mark returns the mark of the directory's copy.
func (d *directory) mark() volume.SourceMark {
	m := volume.SourceMark{ID: d.entry.ID, Stamp: rootStamp, State: volume.SettledCopy}
	switch {
	case d.foreign:
		m.Stamp = foreignStamp
	case d.parent != nil:
		m.Stamp = d.placeStamp(d.parent.ino, string(d.entry.Name))
	}
	return m
}

func (d *directory) step(action volume.MigrationAction) volume.MigrationStep {
	s := d.stepWith(action, &d.details, volume.SourceMark{})
	s.Ino, s.Source = d.ino, d.mark()
	return s
}

// isMarked reports whether an inode has the mark that step gives it.
func (d *directory) isMarked(n *volume.MigratedInode) bool {
	return d.hasCopied(n) && n.Source == d.mark()
}

// prepare creates the directory. If it exists with other permissions, it admits nobody until finish:
// neither the old permissions may expose its new entries, nor the new ones those that are to be removed.
func (d *directory) prepare(ctx context.Context) (err error) {
	v := d.Volume.View()
	old, moved := d.occupant(), d.dryRun.hasLeft(d.ino)
	isDir := old.Type == cluster.TypeDirectory
	empty := isDir && isEmpty(v, old.Ino)
	inTheWay := d.parent != nil && old.Ino != 0 && !empty && !moved && !d.mayTakeOver(&old)
	d.foreign = isDir && !empty && (inTheWay || d.parent != nil && d.parent.foreign)
	switch d.ino = old.Ino; {
	case d.parent == nil && !isDir && d.dryRun == nil:
		return &Finding{Failed, "its directory was deleted"}
	case inTheWay && !d.Overwrite:
		return errClientsFile
	case d.dryRun != nil:
	case !isDir:
		s := d.step(volume.MigrateCreate)
		s.Name, s.Old = string(d.entry.Name), old.Ino
		d.ino, err = d.commitReplacing(ctx, d.parent.name, volume.Migrate{Dir: d.parent.ino, Overwrite: d.Overwrite, Steps: []volume.MigrationStep{s}})
	case !d.isMarked(&old) || !samePermissions(&old.Attr, &d.details.Attr):
		s := d.step(volume.MigrateUpdate)
		if !empty && !samePermissions(&old.Attr, &d.details.Attr) {
			s.Attr.Mode, s.Attr.ACL = 0, ""
			d.opens = !isNarrowing(&old.Attr, &d.details.Attr)
		}
		_, err = d.commit(ctx, volume.Migrate{Overwrite: true, Steps: []volume.MigrationStep{s}, Notes: d.missingPlaceNote()})
	}
	a, _ := v.Inode(d.ino)
	d.maxBlob = uint64(a.Class.Unit.Blob())
	return err
}

// finish sets the directory's attributes, which no entry changes any more, and notes a large subtree as finished.
// A directory stays closed if its new permissions would expose a file that the source has deleted.
func (d *directory) finish(ctx context.Context) error {
	if d.dryRun != nil || d.opens && d.holdsStale.Load() {
		return nil
	}
	c := volume.Migrate{Overwrite: d.parent == nil} // only the root may have been renamed meanwhile
	c.Notes = d.missingPlaceNote()
	if n := d.Volume.View().Migrated(d.ino); !d.isMarked(&n) || !hasDetails(d.Volume.View(), &n, &d.details) {
		c.Steps = append(c.Steps, d.step(volume.MigrateUpdate))
	}
	t := d.subtree
	large := t.Files+t.Directories >= notedEntries || t.Bytes >= notedBytes
	if d.parent != nil && large && t.Outstanding() == 0 && d.backlog.isEmpty() { // a sweep has added some totals twice
		c.Notes = append(c.Notes, volume.JobNote{Kind: subtreeNotes, Key: subtreeKey(d.ino), Value: string(encode(t))})
	}
	if len(c.Steps)+len(c.Notes) == 0 {
		return nil
	}
	_, err := d.commit(ctx, c)
	if err == nil && len(c.Notes) > 0 {
		d.advanced.Store(true)
	}
	return err
}

func subtreeKey(dir cluster.Ino) string { return strconv.FormatUint(uint64(dir), 10) }

// list reads the source's entries, and starts the work that each needs.
func (d *directory) list(ctx context.Context) error {
	for ctx.Err() == nil {
		page, err := d.nextPage(ctx)
		if errors.Is(err, io.EOF) {
			return d.startBatch(ctx)
		}
		if err != nil {
			return inSource(ctx, err)
		}
		for i := range page {
			e := &page[i]
			d.notePresent(e)
			if d.excludes(d.name, string(e.Name), e.Type) {
				continue
			}
			if err := d.settle(ctx, d.pathOf(e.Name), d.take(ctx, e)); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

func (d *directory) pathOf(name source.Name) string {
	if d.parent == nil {
		return string(name)
	}
	return d.name + "/" + string(name)
}

// take starts the work for one entry.
func (d *directory) take(ctx context.Context, e *source.Entry) error {
	old, _ := d.Volume.View().Lookup(d.ino, string(e.Name))
	switch boundary := d.boundary(old); {
	case boundary == errJunction: // this volume cannot tell whether the inner one has a migration
		return d.record(ctx, d.pathOf(e.Name), Totals{Mounts: 1}, errJunction)
	case e.Mount && boundary != nil:
		return nil // the administrator has taken care of it
	case e.Mount:
		return d.record(ctx, d.pathOf(e.Name), Totals{Mounts: 1}, errMounted)
	case boundary != nil:
		return boundary
	case e.Err != nil:
		return inSource(ctx, e.Err)
	case e.Type == 0 || volume.CheckName(string(e.Name)) != cluster.OK:
		return &Finding{Failed, "a volume cannot have its name or type"}
	case e.Type == cluster.TypeDirectory && d.mustPostpone(ctx, e, old):
		d.postponed = append(d.postponed, *e)
		return nil
	case e.Type == cluster.TypeDirectory:
		return d.descend(ctx, e, old.Ino)
	case old.Type == cluster.TypeDirectory && d.Delete:
		d.backlog.replaced = append(d.backlog.replaced, e.Name)
		return nil
	}
	return d.placeFile(ctx, Part{Entry: *e})
}

// boundary returns why the pass must leave an entry of the destination alone, or nil.
func (p *pass) boundary(e volume.Dirent) *Finding {
	if e.Type != cluster.TypeDirectory {
		return nil
	}
	v := p.Volume.View()
	if v.IsJunction(e.Ino) {
		return errJunction
	}
	if _, nested := v.Job(jobKey(e.Ino)); nested {
		return &Finding{Skipped, "it is the destination of another migration"}
	}
	return nil
}

// descend walks a subdirectory.
func (d *directory) descend(ctx context.Context, e *source.Entry, old cluster.Ino) error {
	var finished Totals
	switch note, ok := d.Volume.View().JobNote(d.Job.ID, subtreeNotes, subtreeKey(old)); {
	case ok && d.dryRun == nil && json.Unmarshal([]byte(note), &finished) == nil:
		return d.record(ctx, "", finished, nil)
	case d.depth == maxDepth:
		return errTooDeep
	case d.isDestination(ctx, e):
		return &Finding{Skipped, "it is the destination of this migration"}
	}
	below, err := d.scopeBelow(ctx, e, old)
	if err != nil || below == notListed {
		return err
	}
	sub := &directory{pass: d.pass, parent: d, entry: *e, name: d.pathOf(e.Name), depth: d.depth + 1}
	sub.scope = below
	return d.visit(ctx, sub, func(listed func()) error { return sub.syncBelowParent(ctx, listed) })
}

// syncBelowParent is sync for a subdirectory, whose backlog it adds to that of its parent.
func (d *directory) syncBelowParent(ctx context.Context, listed func()) error {
	err := d.sync(ctx, listed)
	if errors.Is(err, errDeferred) {
		return nil
	}
	if !d.backlog.isEmpty() {
		d.parent.guard.Lock()
		defer d.parent.guard.Unlock()
		d.parent.backlog.below = append(d.parent.backlog.below, d)
	}
	return err
}

// visit opens a subdirectory and calls work: in a new goroutine if there is a token, and otherwise in
// this one. The number of open directories is therefore at most the depth for each token.
func (d *directory) visit(ctx context.Context, sub *directory, work func(listed func()) error) error {
	visit := func(listed func()) error {
		err := withFile(ctx, d.file, &sub.entry, func(file source.File) error {
			sub.file = file
			return work(listed)
		})
		d.guard.Lock()
		defer d.guard.Unlock()
		d.subtree.add(sub.subtree)
		return err
	}
	select {
	case d.walkers <- struct{}{}:
	default:
		return visit(func() {})
	}
	d.running.Go(func() {
		release := sync.OnceFunc(func() { <-d.walkers })
		defer release()
		if err := d.settle(ctx, sub.name, visit(release)); err != nil {
			d.abort(err)
		}
	})
	return nil
}

// isDestination reports whether a directory of the source is the migration's own destination, as it
// can be if the source is an export of this cluster. Copying it would never end.
func (d *directory) isDestination(ctx context.Context, e *source.Entry) bool {
	if e.ID != uint64(d.Root) || string(e.Name) != path.Base(d.Path) {
		return false
	}
	before, _ := d.Volume.View().Inode(d.Root)
	now, err := d.file.Lookup(ctx, e.Name)
	if err != nil || d.Volume.Sync(ctx) != nil {
		return false
	}
	after, _ := d.Volume.View().Inode(d.Root)
	return before.Ctime <= now.Ctime && now.Ctime <= after.Ctime
}

// settle reports err for a path if it is a Finding, and otherwise returns it.
func (d *directory) settle(ctx context.Context, name string, err error) error {
	if f, ok := errors.AsType[*Finding](err); ok {
		return d.record(ctx, name, Totals{}, f)
	}
	return err
}

// record adds to the totals, and to the report unless f is nil.
func (d *directory) record(ctx context.Context, name string, t Totals, f *Finding) error {
	if f != nil {
		t.add(f.Kind.totals())
	}
	d.count(t, Work{})
	if f != nil && d.dryRun != nil {
		d.dryRun.report(name, *f)
		return nil
	}
	d.guard.Lock()
	d.subtree.add(t)
	if f != nil && d.reported.admit(f) {
		d.findings = append(d.findings, f.note(name))
	}
	full := len(d.findings) >= batchFiles
	d.guard.Unlock()
	if full {
		return d.commitFindings(ctx)
	}
	return nil
}

func (d *directory) commitFindings(ctx context.Context) error {
	d.guard.Lock()
	notes := d.findings
	d.findings = nil
	d.guard.Unlock()
	for batch := range slices.Chunk(notes, batchFiles) {
		if _, err := d.commit(ctx, volume.Migrate{Notes: batch}); err != nil {
			return err
		}
	}
	return nil
}
