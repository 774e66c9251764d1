package migrate

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// takeFile adds a file that is not a directory to the batch. A large file is a batch of its own.
func (d *directory) takeFile(ctx context.Context, f Part) error {
	p, err := d.plan(d.ino, &f)
	if err != nil {
		return err
	}
	d.noteNlink(&f, p.action)
	switch {
	case p.action == keep && !d.Verify && (!f.shared() || p.linked != 0):
		return d.record(ctx, "", f.totals(), nil)
	case isLarge(&f.Entry):
		return d.start(ctx, []Part{f})
	case len(d.batch) == batchFiles || d.pending+smallBytes(&f.Entry) > d.maxBlob:
		err = d.startBatch(ctx)
	}
	d.batch, d.pending = append(d.batch, f), d.pending+smallBytes(&f.Entry)
	return err
}

func (f *Part) totals() Totals {
	if f.Type != cluster.TypeRegular {
		return Totals{Files: 1}
	}
	return Totals{Files: 1, Bytes: f.Size}
}

func (d *directory) startBatch(ctx context.Context) error {
	batch := d.batch
	if d.batch, d.pending = nil, 0; len(batch) == 0 {
		return d.commitNlinks(ctx)
	}
	return d.start(ctx, batch)
}

func (d *directory) start(ctx context.Context, files []Part) error {
	if err := d.commitNlinks(ctx); err != nil {
		return err
	}
	return d.spawn(ctx, &d.running, d.transfers, func() error { return d.transfer(ctx, files) })
}

// transfer brings some files up to date and verifies them. It takes further rounds for the names
// that must wait for another name of their file, and for second tries.
func (d *directory) transfer(ctx context.Context, files []Part) error {
	for len(files) > 0 {
		now, later, release, err := d.claims.take(ctx, files, d.isFirstName)
		if err != nil {
			return err
		}
		var outcomes []Outcome
		if err = d.settleDoubts(ctx, now); err == nil {
			outcomes, err = d.copyAll(ctx, now)
		}
		if release(); err == nil && d.Verify {
			err = d.verify(ctx, now, outcomes, func(i int) bool { return outcomes[i].Problem == nil })
		}
		for i := 0; err == nil && i < len(now); i++ {
			f, o := &now[i], &outcomes[i]
			if d.count(Totals{}, o.Work); f.retry(o) {
				later = append(later, *f)
			} else {
				err = d.conclude(ctx, f, o)
			}
		}
		if files = later; err != nil {
			return err
		}
	}
	return nil
}

// settleDoubts compares the files whose copies are in doubt, and has each copy replaced that does not
// prove equal. It must precede copyAll, whose new stamps would hide a difference from every later pass.
func (d *directory) settleDoubts(ctx context.Context, files []Part) error {
	outcomes := make([]Outcome, len(files))
	err := d.verify(ctx, files, outcomes, func(i int) bool {
		p, err := d.plan(d.ino, &files[i])
		return err == nil && p.inDoubt
	})
	for i, o := range outcomes {
		if o.Differs || o.Problem != nil {
			files[i].Differs = files[i].Copy
		}
	}
	return err
}

// isFirstName reports whether no other name of a file has a usable copy yet.
func (d *directory) isFirstName(f *Part) bool {
	if !f.shared() {
		return false
	}
	linked := d.Volume.View().LinkedCopy(d.Job.ID, f.ID)
	return linked == 0 || linked == f.Differs
}

// retry prepares the second try at a file, and reports whether its outcome calls for one.
func (f *Part) retry(o *Outcome) bool {
	switch {
	case o.Problem != nil && *o.Problem == *errOtherQuota && !f.Separate:
		f.Separate = true
	case o.Differs && f.Differs == 0:
		f.Differs = f.Copy
	default:
		return false
	}
	return true
}

// conclude counts and reports a file.
func (d *directory) conclude(ctx context.Context, f *Part, o *Outcome) error {
	name, t := d.pathOf(f.Name), f.totals()
	switch {
	case o.Problem != nil:
		return d.record(ctx, name, Totals{}, o.Problem)
	case o.Differs:
		return d.record(ctx, name, Totals{}, &Finding{Failed, "its copy still differs after a second try"})
	case d.Verify:
		t.Verified = t.Bytes
	}
	if f.Separate {
		o.Lost = append(o.Lost, errOtherQuota.Reason)
	}
	finding := lossOf(o.Lost)
	if f.Differs != 0 {
		d.count(Totals{}, Work{Repaired: 1})
		finding = cmp.Or(finding, &Finding{Repaired, "its copy had the same size and time but other contents, and was replaced"})
	}
	return d.record(ctx, name, t, finding)
}

func (d *directory) copyAll(ctx context.Context, files []Part) ([]Outcome, error) {
	var bytes uint64
	for i := 0; i < len(files) && (d.Rate > 0 || isLarge(&files[i].Entry)); i++ {
		f := &files[i]
		switch p, err := d.plan(d.ino, f); {
		case err != nil || p.action != create: // the task decides
		case isLarge(&f.Entry):
			outcomes := make([]Outcome, 1)
			return outcomes, outcomes[0].fail(d.copyLarge(ctx, f, p.old.Ino, &outcomes[0]))
		default:
			bytes += smallBytes(&f.Entry)
		}
	}
	return d.dispatch(ctx, opCopy, files, bytes)
}

// dispatch runs a task that reads about so many bytes of the source.
func (d *directory) dispatch(ctx context.Context, op Operation, parts []Part, bytes uint64) ([]Outcome, error) {
	if err := d.limit.Wait(ctx, int(bytes)); err != nil {
		return nil, err
	}
	return d.lanes.run(ctx, d.file, &Task{Fence: d.fence, Op: op, Dir: d.ino, Path: source.Name(d.name), Parts: parts, Local: d.lanes.localDir(d.name)})
}

// verify compares the files whose indexes are chosen with their copies, and adds the results to their outcomes.
func (d *directory) verify(ctx context.Context, files []Part, outcomes []Outcome, chosen func(i int) bool) (err error) {
	var parts []Part
	var indexes []int
	var bytes uint64
	for i := range files {
		if f := &files[i]; f.totals().Bytes > 0 && chosen(i) {
			f.Copy, f.Len = lookup(d.Volume.View(), d.ino, string(f.Name)).Ino, f.Size
			parts, indexes, bytes = append(parts, *f), append(indexes, i), bytes+f.Size
		}
	}
	results := make([]Outcome, 1)
	switch {
	case len(parts) == 0:
		return nil
	case isLarge(&parts[0].Entry):
		err = results[0].fail(d.compareLarge(ctx, &parts[0], &results[0]))
	default:
		results, err = d.dispatch(ctx, opCompare, parts, bytes)
	}
	for j := 0; err == nil && j < len(parts); j++ {
		result, o := &results[j], &outcomes[indexes[j]]
		if result.Differs {
			err = result.fail(d.checkUnchanged(ctx, &parts[j]))
		}
		o.Differs, o.Problem = result.Differs, result.Problem
	}
	return err
}

// checkUnchanged returns errChanged if a file of the source has been written or replaced since it was listed.
func (d *directory) checkUnchanged(ctx context.Context, f *Part) error {
	now, err := d.file.Lookup(ctx, f.Name)
	if err == nil && (now.ID != f.ID || now.Size != f.Size || now.Mtime != f.Mtime) {
		return errChanged
	}
	return inSource(ctx, err)
}

// claims let one name of a file be copied at a time, so that the others become links to that copy.
type claims struct {
	mu       sync.Mutex
	held     map[uint64]bool // by the source's inode number
	released chan struct{}   // closed by the next release
}

// take divides files into those that can be copied now and the others, and waits until there are some
// of the former. It claims those for which needed reports true, until release is called.
func (c *claims) take(ctx context.Context, files []Part, needed func(*Part) bool) (now, later []Part, release func(), _ error) {
	if !slices.ContainsFunc(files, func(f Part) bool { return f.shared() }) {
		return files, nil, func() {}, nil
	}
	for {
		var ids []uint64
		now, later = nil, nil
		c.mu.Lock()
		if c.held == nil {
			c.held, c.released = map[uint64]bool{}, make(chan struct{})
		}
		for _, f := range files {
			if f.shared() && c.held[f.ID] {
				later = append(later, f)
				continue
			}
			if now = append(now, f); needed(&f) {
				c.held[f.ID], ids = true, append(ids, f.ID)
			}
		}
		released := c.released
		if c.mu.Unlock(); len(now) > 0 {
			return now, later, func() { c.release(ids) }, nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, nil, nil, ctx.Err()
		}
	}
}

func (c *claims) release(ids []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		delete(c.held, id)
	}
	close(c.released)
	c.released = make(chan struct{})
}
