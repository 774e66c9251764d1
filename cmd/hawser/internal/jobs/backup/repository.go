package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	headerKey      = "repository"
	manifestPrefix = "backups/"
	manifestFormat = manifestPrefix + "%010d-%016x"
	floorFormat    = manifestPrefix + "%010d-floor"
	maxLayers      = 64
)

var errReplaced = errors.New("not the repository that the job has used")

// A header identifies a repository and its volume.
type header struct {
	ID      uint64       `json:"id"`
	HashKey [16]byte     `json:"cookie_key"`
	Created cluster.Time `json:"volume_created"`
	// Encrypted follows from the format of the stored header. A job's record has it too, so
	// the job refuses a plain repository that has taken the place of its own.
	Encrypted bool `json:"encrypted,omitempty"`
	// Cluster means that the repository is that of a whole cluster. HashKey and Created are then the cluster's UUID and time.
	Cluster bool `json:"cluster,omitempty"`
	// OneOrder is the volume's, and decides with HashKey which cookies its names have.
	OneOrder bool `json:"one_order,omitempty"`
	// Directory is set if the backups are archives. It is the path of their directory within the volume, such as "/a/b".
	Directory rawText `json:"directory,omitempty"`
}

// version returns what begins the stored header.
func (h header) version() string {
	switch {
	case h.OneOrder && h.Encrypted:
		return encryptedOneOrderMagic
	case h.OneOrder:
		return oneOrderMagic
	case h.Encrypted:
		return encryptedMagic
	}
	return magic
}

// A backupID names a backup. Two chains share a number only if a job that was deleted
// published late.
type backupID struct {
	Number uint64 `json:"number"`
	Chain  uint64 `json:"chain"`
}

func (id backupID) key() string { return fmt.Sprintf(manifestFormat, id.Number, id.Chain) }

// A Summary describes a backup.
type Summary struct {
	Volume string    `json:"volume"`
	Time   time.Time `json:"time"` // of the snapshot
	Full   bool      `json:"full"`
	Files  uint64    `json:"files"`
	Bytes  uint64    `json:"bytes"`
	Sent   uint64    `json:"sent_bytes"`
	// Gaps is nil unless the backup is incomplete.
	Gaps *Gaps `json:"gaps,omitempty"`
	// Contents is nil unless the backup has the volume's classes and settings.
	Contents *Contents `json:"contents,omitempty"`
}

// A Backup is a finished backup.
type Backup struct {
	Number uint64 `json:"number"`
	Summary
	Error string `json:"error,omitempty"` // if its manifest is damaged
}

type manifest struct {
	backupID
	Summary
	Every  time.Duration `json:"every,omitempty"` // the source's schedule
	Layers []layer       `json:"layers"`
	// Missing is one layer that names the chunks in Gaps, or none.
	Missing []layer `json:"missing,omitempty"`
	// Junctions names the list of the volume's junctions, if the backup includes them.
	Junctions string `json:"junctions,omitempty"`
	// Settings is one layer whose values make up the settings in JSON, if there are Contents.
	Settings []layer `json:"settings,omitempty"`
	// Until has each Junction.Until of a cluster's backup. A volume has them in its settings, because its manifest must fit into a cursor.
	Until map[cluster.VolumeID]time.Time `json:"until,omitempty"`
}

func (m *manifest) point() volume.MirrorPoint {
	return volume.MirrorPoint{Chain: m.Chain, Number: m.Number, Time: cluster.Time(m.Time.UnixNano())}
}

// layersAfter returns the layers that have changes since a backup of the same chain.
func (m *manifest) layersAfter(number uint64) []layer {
	return slices.DeleteFunc(slices.Clone(m.Layers), func(l layer) bool { return l.Index.Backup <= number })
}

// A Repository is an open location.
type Repository struct {
	bucket
	header   header
	location Location
	node     cluster.NodeID
	keys     Keyring
	keyID    cluster.KeyID // of the administrator's key that the header was encrypted with, or 0
}

// repository returns a location whose header is not loaded yet.
func (s Stores) repository(l Location, rate uint64) (*Repository, error) {
	b, err := s.bucket(l, rate)
	return &Repository{bucket: b, location: l, node: s.Node, keys: s.Keys}, err
}

// Open opens an existing repository, or fails with ENOENT.
func (s Stores) Open(ctx context.Context, l Location) (*Repository, error) {
	r, err := s.repository(l, 0)
	if err != nil {
		return nil, err
	}
	if ok, err := r.exists(ctx, headerKey); err != nil {
		return nil, err
	} else if !ok {
		return nil, cluster.ENOENT.Errorf("there is no backup repository at %q", l.Name)
	}
	return r, r.loadHeader(ctx)
}

// openFor opens the repository of a volume, and creates it if there is none. See keyForNew for keyName.
func (s Stores) openFor(ctx context.Context, l Location, v volume.View, dir rawText, keyName string) (*Repository, error) {
	if err := checkNoMirror(v); err != nil {
		return nil, err
	}
	owner := header{OneOrder: v.OneOrder(), Directory: dir}
	owner.HashKey, owner.Created = v.Identity()
	r, err := s.openOrCreate(ctx, l, owner, func() (cluster.KeyID, error) { return s.keyForNew(ctx, l, v, keyName) })
	if err != nil {
		return nil, err
	}
	return r, cmp.Or(r.checkOwner(v), r.checkDirectory(dir))
}

// openOrCreate opens a repository. If there is none, it creates one for an owner, with the key that newKey returns.
func (s Stores) openOrCreate(ctx context.Context, l Location, owner header, newKey func() (cluster.KeyID, error)) (*Repository, error) {
	r, err := s.repository(l, 0)
	if err != nil {
		return nil, err
	}
	ids, listErr := r.list(ctx, 0)
	exists, err := r.exists(ctx, headerKey)
	switch {
	case listErr != nil:
		return nil, listErr
	case err != nil:
		return nil, err
	case exists || len(ids) > 0:
		return r, r.loadHeader(ctx)
	}
	id, err := newKey()
	if err != nil {
		return nil, err
	}
	r.header = owner
	r.header.ID = rand.Uint64()
	return r, r.createHeader(ctx, id)
}

func checkNoMirror(v volume.View) error {
	if _, ok := v.Mirror(); ok {
		return cluster.EINVAL.Errorf("the volume is being restored or follows backups: wait for it, or promote it first")
	}
	return nil
}

// CheckDestination returns an error unless a location can take the backups of a volume. v is nil
// for a volume that has yet to be created. It writes nothing.
func (s Stores) CheckDestination(ctx context.Context, l Location, v *volume.View) error {
	if v != nil {
		if err := checkNoMirror(*v); err != nil {
			return err
		}
	}
	r, err := s.Open(ctx, l)
	switch {
	case errors.Is(err, cluster.ENOENT):
		return nil
	case err != nil:
		return err
	case v == nil:
		return r.ownerRefusal()
	}
	return cmp.Or(r.checkOwner(*v), r.checkDirectory(""))
}

// reopen opens the repository that a job was created for.
func (s Stores) reopen(ctx context.Context, spec *Spec) (*Repository, error) {
	r, err := s.repository(spec.Location, spec.Rate)
	if err != nil {
		return nil, err
	}
	r.header = spec.Repository
	return r.reloaded(ctx)
}

func (r *Repository) checkOwner(v volume.View) error {
	if key, created := v.Identity(); key != r.header.HashKey || created != r.header.Created {
		return r.ownerRefusal()
	}
	return nil
}

func (r *Repository) ownerRefusal() error {
	return cluster.EEXIST.Errorf("%q holds the backups of another volume: choose a new destination, also for a volume that is restored from them", r.location.Name)
}

// checkSame verifies that the location still holds this repository, with the given objects.
func (r *Repository) checkSame(ctx context.Context, keys ...string) error {
	_, err := r.reloaded(ctx, keys...)
	return err
}

// reloaded is checkSame, and returns a copy of r with the keys that the stored header has.
func (r *Repository) reloaded(ctx context.Context, keys ...string) (*Repository, error) {
	differs := func(how string) error {
		hint := "it was deleted or replaced"
		if r.location.Remote == 0 {
			hint = "every node must mount the same shared file system there"
		}
		return fmt.Errorf("on node %s, %q is %w (%s): %s", r.node, r.location.Name, errReplaced, how, hint)
	}
	for _, key := range append([]string{headerKey}, keys...) {
		if ok, err := r.exists(ctx, key); err != nil {
			return nil, err
		} else if !ok {
			return nil, differs(fmt.Sprintf("%q is missing", key))
		}
	}
	stored := *r
	switch err := stored.loadHeader(ctx); {
	case err != nil:
		return nil, err
	case r.header.Encrypted && !stored.header.Encrypted:
		return nil, differs("it is not encrypted")
	case stored.header != r.header:
		return nil, differs("it has another ID")
	}
	return &stored, nil
}

// list returns the backups from a number on, oldest first.
func (r *Repository) list(ctx context.Context, first uint64) (ids []backupID, _ error) {
	lowest := first
	prefix := r.prefix + manifestPrefix
	for o, err := range objstore.All(ctx, r.store, prefix, fmt.Sprintf("%s%010d", prefix, first)) {
		if err != nil {
			return nil, err
		}
		switch id, floor, ok := parseManifestKey(strings.TrimPrefix(o.Key, r.prefix)); {
		case floor:
			lowest = max(lowest, id.Number)
		case ok:
			ids = append(ids, id)
		}
	}
	// The server's order is not always that of the keys.
	slices.SortFunc(ids, func(a, b backupID) int { return strings.Compare(a.key(), b.key()) })
	return slices.DeleteFunc(slices.Compact(ids), func(id backupID) bool { return id.Number < lowest }), nil
}

func parseManifestKey(key string) (id backupID, floor, ok bool) {
	_, _ = fmt.Sscanf(key, manifestFormat, &id.Number, &id.Chain) // formatting it again is the test
	floor = key == fmt.Sprintf(floorFormat, id.Number)
	return id, floor, floor || key == id.key()
}

// newest returns the last backup from a number on, or zero.
func (r *Repository) newest(ctx context.Context, first uint64) (backupID, error) {
	ids, err := r.list(ctx, first)
	if len(ids) == 0 {
		return backupID{}, err
	}
	return ids[len(ids)-1], nil
}

// pruned reports whether a backup is known to be gone.
func (r *Repository) pruned(ctx context.Context, id backupID) bool {
	ids, err := r.list(ctx, id.Number)
	return err == nil && len(ids) > 0 && !slices.Contains(ids, id)
}

func (r *Repository) manifest(ctx context.Context, id backupID) (*manifest, error) {
	m, err := r.bucket.getJSON[manifest](ctx, id.key())
	tooMany := len(m.Layers) > maxLayers || len(m.Missing) > 1 || len(m.Settings) > 1
	if err == nil && (m.backupID != id || (len(m.Layers) == 0) != r.header.Cluster || tooMany) {
		err = r.damaged(id.key(), "malformed")
	}
	return &m, err
}

// find returns a backup, or the newest one for number 0.
func (r *Repository) find(ctx context.Context, number uint64) (*manifest, error) {
	ids, err := r.list(ctx, number)
	for _, id := range slices.Backward(ids) {
		if number == 0 || id.Number == number {
			return r.manifest(ctx, id)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case number == 0:
		return nil, cluster.ENOENT.Errorf("%q has no finished backup yet", r.location.Name)
	}
	return nil, cluster.ENOENT.Errorf("%q has no backup %d: see `hawser backup list`", r.location.Name, number)
}

// Check returns an error unless a backup's manifest is readable. 0 means the newest.
func (r *Repository) Check(ctx context.Context, number uint64) error {
	_, err := r.find(ctx, number)
	return err
}

// List describes the last backups, up to limit, oldest first.
func (r *Repository) List(ctx context.Context, limit int) (list []Backup, total int, _ error) {
	ids, err := r.list(ctx, 0)
	if err != nil {
		return nil, 0, err
	}
	total, ids = len(ids), ids[max(0, len(ids)-limit):]
	list = make([]Backup, len(ids))
	return list, total, inParallel(ctx, len(ids), func(ctx context.Context, i int) error {
		m, err := r.manifest(ctx, ids[i])
		list[i] = Backup{Number: ids[i].Number, Summary: m.Summary}
		if errors.Is(err, errDamaged) {
			list[i].Error, err = err.Error(), nil
		}
		return err
	})
}
