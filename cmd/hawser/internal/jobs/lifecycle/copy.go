package lifecycle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/dchest/siphash"
	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	manifestDir   = reservedPrefix + "manifests/"
	maxManifest   = 256 << 20
	maxCopies     = 2048 // in a cursor
	copyParallel  = 4    // files
	progressEvery = 2 * time.Second
)

var errChanged = errors.New("the entry changed during the copy")

// A manifest is uploaded after all objects of a unit have been verified.
type manifest struct {
	Digest  uint64            `json:"digest,string"`
	Objects []object          `json:"objects"`
	Links   map[string]string `json:"symlinks,omitempty"`
}

type object struct {
	Key  string `json:"key"` // below the rule's prefix
	Size int64  `json:"size"`
	ETag string `json:"etag"`

	ino    cluster.Ino
	change uint64
}

func (u *unit) copyID() uint64 { return siphash.Hash(u.ref.Digest, 0, []byte(u.Name)) }

// copy returns nil only if the bucket has a verified copy of the unit as it was scanned.
func (p *pass) copy(ctx context.Context, u *unit) error {
	if !utf8.ValidString(u.Name) {
		return errors.New("an object key must be UTF-8: rename the entry")
	}
	store, err := p.Open(p.CopyRemote)
	if err != nil {
		return err
	}
	c := copier{pass: p, store: store, unit: u, manifestKey: p.CopyPrefix + manifestDir + u.Name + ".json"}
	ok, err := c.checkManifest(ctx)
	if err == nil && !ok {
		err = c.upload(ctx)
	}
	if err == nil && len(p.Copies) < maxCopies && !slices.Contains(p.Copies, u.copyID()) {
		p.Copies = append(p.Copies, u.copyID())
	}
	if err != nil || ok {
		return err
	}
	p.Copied++
	p.Logger.Info("copied an entry", event.Lifecycle.Attr(), "path", p.path(u.Name), "bytes", u.Bytes, "to", p.CopyTo)
	return p.save(ctx, "")
}

// A copier copies one unit.
type copier struct {
	*pass
	store       objstore.Store
	unit        *unit
	manifestKey string
	outdated    bool // the bucket has a manifest that does not apply

	sent, verified atomic.Uint64 // bytes
}

// checkManifest reports whether the unit has been copied. Before a deletion, it also checks
// that each object is still the version that was verified.
func (c *copier) checkManifest(ctx context.Context) (bool, error) {
	if err := c.Wait(ctx, commandCost); err != nil {
		return false, err
	}
	data, err := objstore.ReadAll(ctx, c.store, c.manifestKey, maxManifest)
	if err != nil {
		return false, exceptNotFound(err)
	}
	var m manifest
	c.outdated = json.Unmarshal(data, &m) != nil || m.Digest != c.unit.ref.Digest || uint64(len(m.Objects)) != c.unit.Files
	for i := 0; c.unit.Delete && !c.outdated && i < len(m.Objects); i++ {
		o := &m.Objects[i]
		info, err := c.store.Stat(ctx, c.CopyPrefix+o.Key)
		if exceptNotFound(err) != nil {
			return false, err
		}
		c.outdated = err != nil || info.Size != o.Size || info.ETag != o.ETag
	}
	return !c.outdated, nil
}

func exceptNotFound(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

// contents lists the unit's files and links.
func (c *copier) contents() (m manifest, err error) {
	m.Links = map[string]string{}
	var reader cluster.Cred
	m.Digest = c.view.Unit(c.unit.ref.Ino, func(path string, a *cluster.Attr) {
		if path == "" {
			reader = c.reader(a)
		}
		switch key := c.unit.Name + path; {
		case !utf8.ValidString(key) || len(c.CopyPrefix+key) > volume.MaxImportKey:
			err = fmt.Errorf("an object key must be UTF-8 and at most %d bytes long: rename %.200q", volume.MaxImportKey, key)
		case !mayRead(a, &reader):
			err = fmt.Errorf("user %d cannot read %.200q: change its owner or mode, or remove it", reader.UID, key)
		case a.Type == cluster.TypeRegular:
			m.Objects = append(m.Objects, object{Key: key, Size: int64(a.Size), ino: a.Ino, change: a.Change})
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
	return m, err
}

func (c *copier) checkUnchanged(ctx context.Context) error {
	ok, err := c.unchanged(ctx, c.unit.ref)
	if err == nil && !ok {
		return errChanged
	}
	return err
}

func (c *copier) upload(ctx context.Context) error {
	if err := c.checkUnchanged(ctx); err != nil {
		return err
	}
	m, err := c.contents()
	if err != nil {
		return err
	}
	if c.outdated {
		if err := c.store.Delete(ctx, c.manifestKey); err != nil {
			return err
		}
	}
	if err := c.withProgress(ctx, func(ctx context.Context) error { return c.uploadFiles(ctx, m.Objects) }); err != nil {
		return err
	}
	if err := c.checkUnchanged(ctx); err != nil {
		return err
	}
	_, err = objstore.PutBytes(ctx, c.store, c.manifestKey, encode(m))
	return err
}

func (c *copier) uploadFiles(ctx context.Context, objects []object) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(copyParallel)
	for i := range objects {
		g.Go(func() error { return c.uploadFile(ctx, &objects[i]) })
	}
	return g.Wait()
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
