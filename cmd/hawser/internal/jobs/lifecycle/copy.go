package lifecycle

import (
	"cmp"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/dchest/siphash"
	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	copyParallel  = 4  // files
	maxBadFiles   = 16 // after which an attempt at a unit ends
	progressEvery = 2 * time.Second
	// maxHoles is by how many bytes the holes of a unit may exceed its data. A copy sends holes as zeros, while
	// the rule's other units wait, and no quota limits them.
	maxHoles = 16 << 30
)

var (
	errChanged = errors.New("the entry changed during the copy")
	errTaken   = errors.New("the bucket holds other objects under every name that the copy could have")

	errLongManifest = errors.New("the entry has too many files for one manifest: pack them, or split the entry")
)

// copyNames returns the names that the copy of a unit can have, in order of preference.
func (u *unit) copyNames() []string {
	dated := u.Name + "~" + time.Unix(0, int64(u.born)).UTC().Format("20060102T150405Z")
	return []string{u.Name, dated, fmt.Sprintf("%s~%016x", dated, u.ref.Digest)}
}

// copy returns nil only if the bucket has a verified copy of the unit as it was scanned.
func (p *pass) copy(ctx context.Context, u *unit) error {
	if !utf8.ValidString(u.Name) {
		return errors.New("an object key must be UTF-8: rename the entry")
	}
	store, err := p.Open(p.CopyRemote)
	if err != nil {
		return err
	}
	for _, name := range u.copyNames() {
		c := copier{pass: p, store: store, unit: u, name: name}
		if err = c.ensure(ctx); !errors.Is(err, errTaken) {
			break
		}
	}
	u.copied = err == nil
	return err
}

// A copier copies one unit under one name.
type copier struct {
	*pass
	store objstore.Store
	unit  *unit
	name  string // below the rule's prefix

	sent, verified atomic.Uint64 // bytes
}

// ensure uploads the unit unless its copy is complete. It returns errTaken if the name
// holds something else.
func (c *copier) ensure(ctx context.Context) error {
	if err := c.Wait(ctx, commandCost); err != nil {
		return err
	}
	old, err := readJSON[manifest](ctx, c.store, c.manifestKey(c.name))
	if errors.Is(err, objstore.ErrArchived) {
		return c.checkArchived(ctx)
	}
	if err != nil {
		return err
	}
	if ok, err := c.checkManifest(ctx, old); ok || err != nil {
		return err
	}
	if err := c.upload(ctx, old); err != nil {
		return err
	}
	if c.Copied++; len(c.Copies) < maxCopies {
		c.Copies = append(c.Copies, c.unit.copyID())
	}
	c.Logger.Info("copied an entry", event.Lifecycle.Attr(), "path", c.unitPath(c.unit), "bytes", c.unit.Bytes, "to", c.CopyTo, "as", c.name)
	return c.save(ctx, "")
}

// fileID distinguishes a file from all others that have had its path, in any volume. restored is the result of
// restoreMark for its volume.
func fileID(a *cluster.Attr, restored string) uint64 {
	return siphash.Hash(uint64(a.Ino), uint64(a.Btime), fmt.Append(nil, a.Gen, restored)) | 1
}

// restoreMark distinguishes a volume that was filled from backups from its source, and is empty for any other. The files of
// such a volume have their source's attributes, but the source may have copied newer data, and may still be doing so.
func restoreMark(v volume.View) (mark string) {
	for _, j := range v.Jobs(backup.TypeRestore) {
		mark += fmt.Sprintf("@%d", int64(j.Created))
	}
	return mark
}

// historyMark distinguishes the time since a volume's last recovery from all that came before it, and from any other
// recovery of the same state. It is the last of the writer ids that the recovery has skipped, whose number is random.
// It is 0 if no ids were ever skipped.
func historyMark(v volume.View) cluster.WriterID {
	id := fsm.NextWriter(v.Reader) - 1
	for id > 0 && !fsm.WriterSkipped(v.Reader, id) {
		id--
	}
	return id
}

// history is the historyMark of the volume, changed by each return to an earlier state that checkWitness has noticed.
func (p *pass) history() cluster.WriterID { return historyMark(p.view) ^ p.Rewound }

// checkWitness notices that the volume has returned to an earlier state without a recovery, as when all its nodes are
// restored from images. A pass that claims objects first calls advanceWitness, so the time in the bucket can be ahead of
// the cursor's only if the volume has forgotten such a pass. A time that cannot be verified counts as ahead.
func (c *copier) checkWitness(ctx context.Context) error {
	if c.witnessed {
		return nil
	}
	known := max(c.Witness, c.run.Job().Created)
	stored, err := readJSON[cluster.Time](ctx, c.store, c.witnessKey())
	if errors.Is(err, objstore.ErrArchived) || errors.Is(err, errTaken) {
		var info objstore.Info
		info, err = c.store.Stat(ctx, c.witnessKey())
		if info.ETag != fmt.Sprintf("%x", md5.Sum(encode(known))) {
			stored = new(max(c.now, known+1))
		}
	}
	if err == nil && stored != nil && *stored > known {
		c.Witness, c.Rewound = *stored, cluster.WriterID(siphash.Hash(uint64(*stored), 0, nil))|1
	}
	return err
}

// advanceWitness saves a later time in the cursor, and then stores it in the bucket. Once is enough for a pass.
func (c *copier) advanceWitness(ctx context.Context) error {
	if c.witnessed {
		return nil
	}
	c.Witness = max(c.now, c.Witness+1, c.run.Job().Created+1)
	if err := c.save(ctx, ""); err != nil {
		return err
	}
	_, err := objstore.PutBytes(ctx, c.store, c.witnessKey(), encode(c.Witness))
	c.witnessed = err == nil
	return err
}

func (p *pass) witnessKey() string {
	_, created := p.view.Identity()
	return fmt.Sprintf("%s%s%016x", p.CopyPrefix, witnessDir, siphash.Hash(uint64(created), 0, []byte(p.key().Name)))
}

// contents lists the unit's files and links.
func (c *copier) contents(ctx context.Context) (m manifest, err error) {
	if c.unit.tree.Inodes > maxManifest/manifestEntry {
		return m, errLongManifest
	}
	m.Links = map[string]string{}
	restored, history := restoreMark(c.view), c.history()
	var reader cluster.Cred
	var excess float64 // of holes over data; an integer could overflow
	var sparsest object
	m.Digest = c.view.WholeUnit(ctx, c.unit.ref.Ino, func(path string, a *cluster.Attr) {
		if path == "" {
			reader = c.unit.dir.reader(a)
		}
		switch key := c.name + path; {
		case !utf8.ValidString(key) || len(c.CopyPrefix+key) > volume.MaxImportKey:
			err = fmt.Errorf("an object key must be UTF-8 and at most %d bytes long: rename %.200q", volume.MaxImportKey, key)
		case !mayRead(a, &reader):
			err = fmt.Errorf("user %d cannot read %.200q: change its owner or mode, or remove it", reader.UID, key)
		case a.Type == cluster.TypeRegular:
			holes := a.Size - min(a.Used, a.Size)
			excess += float64(holes) - float64(a.Used)
			if int64(holes) > sparsest.Size {
				sparsest = object{Key: key, Size: int64(holes)}
			}
			m.Objects = append(m.Objects, object{
				Key: key, Size: int64(a.Size), File: fileID(a, restored), Version: a.Change, History: history,
				ino: a.Ino, change: a.Change, edited: min(a.Mtime, a.Ctime),
			})
		case a.Type == cluster.TypeSymlink:
			m.Links[key], _ = c.view.Readlink(a.Ino) // if it is gone, the final check fails
			if !utf8.ValidString(m.Links[key]) {
				err = fmt.Errorf("the target of a symbolic link must be UTF-8: change %.200q", key)
			}
		}
	}).Digest
	if m.Digest != c.unit.ref.Digest {
		return m, errChanged
	}
	if excess > maxHoles {
		return m, fmt.Errorf("it consists mostly of holes, which would be sent as zeros: shrink or remove %.200q, which has %s of them",
			sparsest.Key, humanize.IBytes(uint64(sparsest.Size)))
	}
	if c.unit.large() && len(encode(m))+len(m.Objects)*manifestSlack > maxManifest {
		return m, errLongManifest
	}
	return m, err
}

func (c *copier) checkUnchanged(ctx context.Context) error {
	ok, err := c.unchanged(ctx, c.unit.dir, c.unit.ref)
	if err == nil && !ok {
		return errChanged
	}
	return err
}

// upload claims the keys that it may write, sends the files, and replaces the claim with
// a manifest. old is the manifest that the name has now, or nil.
func (c *copier) upload(ctx context.Context, old *manifest) error {
	if err := c.checkUnchanged(ctx); err != nil {
		return err
	}
	if err := c.checkWitness(ctx); err != nil {
		return err
	}
	m, err := c.contents(ctx)
	if err != nil {
		return err
	}
	stored, err := c.survey(ctx, &m, old)
	if err != nil {
		return err
	}
	otherClaims := c.Claims
	if stored, err = c.putClaim(ctx, &m, stored); err == nil && old != nil {
		err = c.store.Delete(ctx, c.manifestKey(c.name))
	}
	if err != nil {
		return err
	}
	if err := c.withProgress(ctx, func(ctx context.Context) error { return c.uploadFiles(ctx, m.Objects) }); err != nil {
		if c.fatal == nil {
			_, _ = c.putClaim(ctx, &m, stored) // it only saves the next attempt from comparing again
		}
		return err
	}
	if err := c.checkUnchanged(ctx); err != nil {
		return err
	}
	if _, err = objstore.PutBytes(ctx, c.store, c.manifestKey(c.name), encode(m)); err != nil {
		return err
	}
	if c.deleteClaim(ctx) == nil { // or else sweepClaims does it
		c.Claims = otherClaims
	}
	return nil
}

// uploadFiles sends the objects that are not verified yet. A bad file does not stop the others.
func (c *copier) uploadFiles(ctx context.Context, objects []object) error {
	var g errgroup.Group
	var mu sync.Mutex
	var failures []error
	g.SetLimit(copyParallel)
	for i := range objects {
		mu.Lock()
		stop := len(failures) >= maxBadFiles || slices.Contains(failures, errChanged)
		mu.Unlock()
		if o := &objects[i]; o.ETag == "" && !stop {
			g.Go(func() error {
				err := c.uploadFile(ctx, o)
				mu.Lock()
				defer mu.Unlock()
				if errors.Is(err, errChanged) {
					failures = append(failures, errChanged)
				} else if err != nil {
					failures = append(failures, fmt.Errorf("%.200q: %w", o.Key, err))
				}
				return nil
			})
		}
	}
	_ = g.Wait() // its functions return no errors
	return cmp.Or(failures...)
}

// withProgress runs work, and saves the counters whenever they have advanced.
func (c *copier) withProgress(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error)
	go func() { done <- work(ctx) }()
	for saved := uint64(0); ; {
		select {
		case err := <-done:
			return err
		case <-time.After(progressEvery):
		}
		sent, verified := c.sent.Load(), c.verified.Load()
		if sent+verified == saved {
			continue
		}
		saved = sent + verified
		activity := fmt.Sprintf("copying %q: sent %s and verified %s of %s", c.unit.Name, humanize.IBytes(sent), humanize.IBytes(verified), humanize.IBytes(c.unit.Bytes))
		if err := c.save(ctx, activity); err != nil {
			cancel()
			<-done
			return err
		}
	}
}
