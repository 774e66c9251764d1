package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/sharedblob"
	"github.com/hawserfs/hawser/datastore/bufpool"
)

const (
	smallFile  = sharedblob.MaxSize // the largest file that is copied in a batch
	batchFiles = sharedblob.MaxFiles
	putRetries = 6 // while replica sets change, or blobs move under a reader
)

// A Writer stores a volume's data. See vfs.Job.
type Writer interface {
	PutData(ctx context.Context, class cluster.Class, ino cluster.Ino, off uint64, data [][]byte) (volume.NewBlob, error)
	Propose(ctx context.Context, b fsm.Body, blobs []volume.NewBlob) ([]byte, error)
}

// A Destination is a volume, as one node reads and writes it.
type Destination struct {
	Volume      Volume
	Writer      Writer
	WaitApplied func(ctx context.Context, index uint64) error
	ReadBlob    backup.BlobReader
}

// An Operation is what a Task does with its parts. The values are sent to other nodes.
type Operation string

const (
	opCopy    Operation = "copy"    // bring names up to date, unless that means copying a large file
	opWrite   Operation = "write"   // copy a segment of a large file to its partial copy
	opCompare Operation = "compare" // compare files or segments with their copies
)

// A Task is work that any node can do, and that can be repeated. It is sent in JSON.
type Task struct {
	Fence volume.SpecFence `json:"fence"`
	Op    Operation        `json:"op"`
	Dir   cluster.Ino      `json:"dir"`
	Path  source.Name      `json:"path,omitempty"` // of Dir, below the root
	Parts []Part           `json:"parts"`
	Local *LocalDir        `json:"local,omitempty"` // if the source is local
}

// A Part is a file in the directory of a Task.
type Part struct {
	source.Entry
	// To write or compare: a range of the file, and its copy.
	Copy cluster.Ino `json:"copy,omitempty"`
	Off  uint64      `json:"off,omitempty"`
	Len  uint64      `json:"len,omitempty"`
	// For the second try at a file: a copy that has proved wrong, or whether it cannot be a hard link.
	Differs  cluster.Ino `json:"differs,omitempty"`
	Separate bool        `json:"separate,omitempty"`
}

// An Outcome is what became of a Part.
type Outcome struct {
	Work    Work     `json:"work,omitzero"`
	Differs bool     `json:"differs,omitempty"`
	Lost    []string `json:"lost,omitempty"`
	Problem *Finding `json:"problem,omitempty"`
}

// fail records err if it is a Finding, and otherwise returns it.
func (o *Outcome) fail(err error) error {
	if f, ok := errors.AsType[*Finding](err); ok {
		*o = Outcome{Problem: f}
		return nil
	}
	return err
}

// A worker executes the tasks of one attempt on one node.
type worker struct {
	Destination
	Migration
	fence volume.SpecFence
}

// execute runs a task whose files dir can open.
func (w *worker) execute(ctx context.Context, dir source.File, t *Task) ([]Outcome, error) {
	outcomes := make([]Outcome, len(t.Parts))
	if t.Op == opCopy {
		return outcomes, w.copyFiles(ctx, dir, t, outcomes)
	}
	copies := sharedblob.Reader{View: w.Volume.View(), Part: w.ReadBlob}
	defer copies.Close()
	for i := range t.Parts {
		copies.Budget += 2 * smallBytes(&t.Parts[i].Entry)
	}
	for i := range t.Parts {
		f, o := &t.Parts[i], &outcomes[i]
		err := withFile(ctx, dir, &f.Entry, func(file source.File) (err error) {
			switch t.Op {
			case opWrite:
				o.Work.CopiedBytes, err = w.writeSegment(ctx, file, f)
			case opCompare:
				o.Differs, err = w.compare(ctx, file, f, copies.Read)
			default:
				err = cluster.ENOTSUP
			}
			return err
		})
		if err := o.fail(err); err != nil {
			return nil, err
		}
	}
	return outcomes, nil
}

func withFile(ctx context.Context, dir source.File, e *source.Entry, use func(source.File) error) error {
	file, err := dir.Open(ctx, e)
	if err != nil {
		return inSource(ctx, err)
	}
	defer file.Close(ctx)
	return use(file)
}

// A change is what one part of a batch adds to a command.
type change struct {
	steps   []volume.MigrationStep
	notes   []volume.JobNote
	outcome *Outcome
}

func (c *change) attributeBytes() (n int) {
	for i := range c.steps {
		n += sharedblob.AttributeBytes(&c.steps[i])
	}
	return n
}

// smallBytes returns how much a batch may have to read of a file.
func smallBytes(e *source.Entry) uint64 {
	if e.Type != cluster.TypeRegular || e.Size > smallFile {
		return 0
	}
	return e.Size
}

func isLarge(e *source.Entry) bool { return e.Type == cluster.TypeRegular && e.Size > smallFile }

func (w *worker) copyFiles(ctx context.Context, dir source.File, t *Task, outcomes []Outcome) error {
	var total uint64
	for i := range t.Parts {
		total += smallBytes(&t.Parts[i].Entry)
	}
	if total > cluster.MaxBlob || len(t.Parts) > batchFiles {
		return cluster.EINVAL
	}
	err := withBuffer(int(total), func(buf []byte) error {
		var batch []change
		size := 0
		for i := range t.Parts {
			f, c := &t.Parts[i], change{outcome: &outcomes[i]}
			data := buf[:smallBytes(&f.Entry)]
			buf = buf[len(data):]
			if err := c.outcome.fail(w.prepare(ctx, dir, t.Dir, f, data, &c)); err != nil {
				return err
			}
			if len(c.steps)+len(c.notes) == 0 {
				continue
			}
			if size += c.attributeBytes(); size > sharedblob.MaxAttributes {
				if err := w.commitChanges(ctx, t.Dir, string(t.Path), batch); err != nil {
					return err
				}
				batch, size = nil, c.attributeBytes()
			}
			batch = append(batch, c)
		}
		err := w.commitChanges(ctx, t.Dir, string(t.Path), batch)
		if err == nil && slices.ContainsFunc(outcomes, Outcome.failed) {
			return errBufferInUse
		}
		return err
	})
	if errors.Is(err, errBufferInUse) {
		return nil
	}
	return err
}

// errBufferInUse keeps withBuffer from reusing the buffer of a batch that has succeeded, except for some files.
var errBufferInUse = errors.New("a read that has timed out may still write to the buffer")

func (o Outcome) failed() bool { return o.Problem != nil && o.Problem.Kind == Failed }

// withBuffer lends a buffer to use. After an error it is not reused, because the source may still write to it.
func withBuffer(size int, use func([]byte) error) error {
	buf := bufpool.Get(size)
	err := use(buf.B)
	if err == nil {
		buf.Release()
	}
	return err
}

// prepare reads what a name needs into c, and the data of its file into data.
func (w *worker) prepare(ctx context.Context, dir source.File, ino cluster.Ino, f *Part, data []byte, c *change) error {
	p, err := w.plan(ino, f)
	switch {
	case err != nil:
		return err
	case p.action == link:
		c.steps = []volume.MigrationStep{{Action: volume.MigrateLink, Name: string(f.Name), Old: p.old.Ino, Ino: p.linked}}
		c.outcome.Work.Copied = 1
		return nil
	case p.action != keep:
		err = withFile(ctx, dir, &f.Entry, func(file source.File) error { return w.read(ctx, file, f, &p, data, c) })
	}
	if err == nil && len(c.steps) == 0 && f.shared() && p.linked == 0 {
		c.notes = []volume.JobNote{volume.LinkNote(f.ID, p.old.Ino)}
	}
	return err
}

// read is prepare for a file that must be inspected or created. It reads the details last, so that
// data which was written after a chmod cannot get the earlier permissions.
func (w *worker) read(ctx context.Context, file source.File, f *Part, p *plan, data []byte, c *change) error {
	mark := w.markOf(&f.Entry)
	if p.action == create && len(data) > 0 {
		if err := file.ReadAt(ctx, data, 0); err != nil {
			return inSource(ctx, err)
		}
	}
	d, err := file.Details(ctx)
	if err != nil {
		return inSource(ctx, err)
	}
	if d.Written { // as in copyLarge, an inexact copy is better than none
		mark.State, c.outcome.Problem = volume.RecentCopy, errChanged
	}
	s := w.stepWith(volume.MigrateCreate, &d, mark)
	s.Shared, c.outcome.Lost = f.shared(), d.Lost
	switch {
	case p.action == inspect && d.Target == p.old.Target:
		s.Action, s.Ino = volume.MigrateUpdate, p.old.Ino
		if !hasDetails(w.Volume.View(), &p.old, &d) || wasReadSince(w.Volume.View(), &f.Entry, &p.old) {
			c.outcome.Work.Updated = 1
		} else if p.old.Intact && p.old.Source == s.Source {
			return nil
		}
	case isLarge(&f.Entry):
		return &Finding{Conflict, "its copy changed in the cluster during the pass"}
	default:
		s.Name, s.Old = string(f.Name), p.old.Ino
		s.Extents, c.outcome.Work.CopiedBytes = extentsOf(data, 0, f.Sparse())
		c.outcome.Work.Copied = 1
	}
	c.steps = []volume.MigrationStep{s}
	return nil
}

// wasReadSince reports whether a copy needs the access time of its original, so that a purge rule
// knows of the last use. A sealed file cannot take it, and rules do not delete one.
func wasReadSince(v volume.View, e *source.Entry, n *volume.MigratedInode) bool {
	return e.Type == cluster.TypeRegular && e.Atime > n.Atime && !v.Immutable(n.Ino)
}

// commitChanges commits changes in one command. If the volume refuses that, it commits them one by
// one, to find out which are at fault.
func (w *worker) commitChanges(ctx context.Context, dir cluster.Ino, dirPath string, changes []change) error {
	if len(changes) == 0 {
		return nil
	}
	command := volume.Migrate{Dir: dir, Overwrite: w.Overwrite}
	for _, c := range changes {
		command.Steps, command.Notes = append(command.Steps, c.steps...), append(command.Notes, c.notes...)
	}
	_, err := w.commitReplacing(ctx, dirPath, command)
	if _, refused := errors.AsType[*Finding](err); !refused || len(changes) == 1 {
		return changes[0].outcome.fail(err)
	}
	for one := range slices.Chunk(changes, 1) {
		if err := w.commitChanges(ctx, dir, dirPath, one); err != nil {
			return err
		}
	}
	return nil
}

// commitReplacing commits a command so that the files which it replaces go to the trash. dirPath leads from the root to c.Dir.
func (w *worker) commitReplacing(ctx context.Context, dirPath string, c volume.Migrate) (cluster.Ino, error) {
	replaces := slices.ContainsFunc(c.Steps, func(s volume.MigrationStep) bool { return s.Old != 0 })
	if replaces && w.Trash > 0 && dirPath != "" {
		root := w.Volume.View().DirPaths([]cluster.Ino{w.Root})[w.Root]
		if max(len(root), len(dirPath)) <= volume.MaxRemovalPath {
			c.Replaced = volume.ReplacedFiles{Trash: cluster.Time(w.Trash), Batch: w.Pass, Root: w.Root, Path: root, DirPath: dirPath}
		}
	}
	return w.commit(ctx, c)
}

// commit executes a command whose extents all have their bytes. It returns the inode of the last
// step, once this node shows the effect.
func (w *worker) commit(ctx context.Context, c volume.Migrate) (cluster.Ino, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	c.Fence = w.fence
	for try := 1; ; try++ {
		stored, err := w.storeData(ctx, c)
		if err != nil {
			return 0, fmt.Errorf("store data: %w", err)
		}
		body, err := w.Writer.Propose(ctx, stored, stored.Blobs)
		if errors.Is(err, cluster.ERETRY) && try < putRetries {
			continue
		}
		if err != nil {
			return 0, inVolume(err)
		}
		result, err := volume.DecodeMigrateResult(body)
		if err != nil {
			return 0, err
		}
		return result.Ino, w.WaitApplied(ctx, result.Index)
	}
}
