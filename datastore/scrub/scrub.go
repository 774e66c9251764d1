package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A Want is a copy that a store should have.
type Want struct {
	Key   cluster.BlobKey
	Set   cluster.ReplicaSetID
	Epoch uint32 // of the set
	Len   uint32 // length of the copy
	CRC   uint32 // crc32c of the whole copy
	// Members lists the stores of the replica set in order, including this one.
	Members []cluster.StoreID
	// Coded means that the copy is a shard, whose Len and CRC are unknown.
	Coded bool
	// Stranded means that the volume knows of no good copy, so a census does not expect this copy.
	Stranded bool `json:",omitempty"`
}

// A Store is the store that is scrubbed.
type Store interface {
	// ListAll returns up to n blobs with keys after a key, in order.
	ListAll(after cluster.BlobKey, n int) ([]segment.Info, error)
	// Verify reads a whole copy. It returns ENOBLOB if the copy is missing, ECORRUPT if it is
	// corrupt, and EIO if it is unreadable.
	Verify(ctx context.Context, key cluster.BlobKey) (segment.Info, error)
	// Replace durably stores a copy if the existing one is corrupt or missing. It returns
	// ECONFLICT if the existing one is intact but has different content.
	Replace(ctx context.Context, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data []byte) (written bool, err error)
}

// A Fetched is a copy read from other stores. Release, if not nil, frees its memory.
type Fetched struct {
	Data    []byte
	Sums    checksum.Sums
	Release func()
}

// A Source reads copies from other stores.
type Source interface {
	// Fetch obtains the copy that the store should have from the other members.
	Fetch(ctx context.Context, store cluster.StoreID, w Want) (Fetched, error)
}

// Config configures a Scrubber.
type Config struct {
	ID      cluster.StoreID
	Store   Store
	Catalog Catalog
	Source  Source
	// Page is how many copies one Step lists. The default is 256.
	Page int
	// Bytes is roughly how many bytes one Step reads. The default is 16 MiB.
	Bytes  int64
	Logger *slog.Logger
}

// A Problem is a copy that could not be repaired.
type Problem struct {
	Key  cluster.BlobKey `json:"key"`
	Text string          `json:"text"`
	// Missing distinguishes a missing copy from a corrupt one.
	Missing bool `json:"missing,omitempty"`
}

// Counts summarizes the copies that were checked.
type Counts struct {
	Copies   uint64 `json:"copies"`
	Bytes    uint64 `json:"bytes"`    // read
	Bad      uint64 `json:"bad"`      // corrupt or unreadable copies
	Missing  uint64 `json:"missing"`  // missing copies
	Repaired uint64 `json:"repaired"` // bad or missing copies that were repaired
	Failed   uint64 `json:"failed"`   // bad or missing copies that could not be repaired
	// Uncompared counts the times that copies were not compared with the metadata, because of
	// ErrGroupUnavailable. If it is not 0, missing copies may have gone unnoticed.
	Uncompared uint64 `json:"uncompared,omitempty"`
}

// Add adds d to c.
func (c *Counts) Add(d Counts) {
	c.Copies += d.Copies
	c.Bytes += d.Bytes
	c.Bad += d.Bad
	c.Missing += d.Missing
	c.Repaired += d.Repaired
	c.Failed += d.Failed
	c.Uncompared += d.Uncompared
}

// A Result is the outcome of a step.
type Result struct {
	Counts
	After    cluster.BlobKey   `json:"after"` // everything up to here is verified
	Done     bool              `json:"done"`  // the step reached the end of the store
	Problems []Problem         `json:"problems,omitempty"`
	Well     []cluster.BlobKey `json:"-"` // copies that were repaired or need no repair
	// Unread is, with After, the position for the next call of Runner.Advance.
	Unread Span `json:"unread,omitzero"`
}

// A Scrubber scrubs one store. It is not safe for concurrent use.
type Scrubber struct {
	cfg     Config
	windows *windows // a pointer keeps Scrubber comparable
}

// New returns a scrubber.
func New(cfg Config) *Scrubber {
	cfg.Page = cmp.Or(cfg.Page, 256)
	cfg.Bytes = cmp.Or(cfg.Bytes, 16<<20)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Scrubber{cfg: cfg, windows: new(windows)}
}

// Compare orders keys as stores list them.
func Compare(a, b cluster.BlobKey) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Blob, b.Blob), cmp.Compare(a.Shard, b.Shard))
}

// maxKey sorts after all other keys.
var maxKey = cluster.BlobKey{Group: ^cluster.GroupID(0), Blob: ^cluster.BlobID(0), Shard: ^uint8(0)}

// Step checks the next copies after a key, both those that exist and those that should. The zero
// key starts a pass. A step that failed may be repeated.
func (s *Scrubber) Step(ctx context.Context, after cluster.BlobKey) (Result, error) {
	return s.stepByKey(ctx, after, true)
}

// stepByKey implements Step. Without readAll, it trusts the copies whose index entries agree with the Catalog.
func (s *Scrubber) stepByKey(ctx context.Context, after cluster.BlobKey, readAll bool) (Result, error) {
	r := Result{After: after}
	// List the expected copies first. A blob that is written in between then does not seem
	// missing, and one that is deleted is looked up again.
	want, upto, unlisted, err := s.wanted(ctx, after)
	if err != nil {
		return r, err
	}
	stored, err := s.cfg.Store.ListAll(after, s.cfg.Page)
	if err != nil {
		return r, err
	}
	if len(stored) == s.cfg.Page {
		if last := stored[len(stored)-1].Key; Compare(last, upto) < 0 {
			upto = last
		}
	}
	r.Done = upto == maxKey
	if len(unlisted) > 0 && unlisted[0] <= upto.Group {
		r.Uncompared++
	}
	for len(stored) > 0 || len(want) > 0 {
		if int64(r.Bytes) >= s.cfg.Bytes {
			r.Done = false
			return r, nil
		}
		here := len(stored) > 0 && (len(want) == 0 || Compare(stored[0].Key, want[0].Key) <= 0)
		should := len(want) > 0 && (len(stored) == 0 || Compare(want[0].Key, stored[0].Key) <= 0)
		agrees := !should || here && want[0].matches(stored[0])
		var key cluster.BlobKey
		var w *Want
		if here {
			key = stored[0].Key
			stored = stored[1:]
		}
		if should {
			w = &want[0]
			key = w.Key
			want = want[1:]
		}
		if Compare(key, upto) > 0 {
			break
		}
		if agrees && !readAll {
			r.After = key
			continue
		}
		well := len(r.Well)
		if err := s.look(ctx, &r, key, w); err != nil {
			return r, err
		}
		if slices.Contains(unlisted, key.Group) {
			r.Well = r.Well[:well] // a readable copy may still have the wrong content
		}
		r.After = key
	}
	return r, nil
}

// Check verifies and repairs the copies with the given keys.
func (s *Scrubber) Check(ctx context.Context, keys []cluster.BlobKey) (Result, error) {
	r := Result{}
	for _, key := range keys {
		w, ok, err := s.cfg.Catalog.Lookup(ctx, s.cfg.ID, key, false)
		if err == nil && !ok { // the replica may be behind
			w, ok, err = s.cfg.Catalog.Lookup(ctx, s.cfg.ID, key, true)
		}
		if errors.Is(err, ErrGroupUnavailable) {
			s.verifyOnly(ctx, &r, key, err)
			continue
		}
		if err != nil {
			return r, err
		}
		if !ok {
			r.Well = append(r.Well, key)
			continue
		}
		if err := s.look(ctx, &r, w.Key, &w); err != nil {
			return r, err
		}
	}
	r.Done = true
	return r, nil
}

// wanted returns the next copies that the store should have, and the key up to which that list
// is complete, except for the unlisted groups.
func (s *Scrubber) wanted(ctx context.Context, after cluster.BlobKey) (all []Want, upto cluster.BlobKey, unlisted []cluster.GroupID, err error) {
	for _, g := range s.cfg.Catalog.Groups() {
		if g < after.Group {
			continue
		}
		from := cluster.BlobKey{Group: g}
		if g == after.Group {
			from = after
		}
		n := s.cfg.Page - len(all)
		some, err := s.cfg.Catalog.List(ctx, s.cfg.ID, from, n)
		if errors.Is(err, ErrGroupUnavailable) {
			unlisted = append(unlisted, g)
			continue
		}
		if err != nil {
			return nil, upto, nil, err
		}
		all = append(all, some...)
		if len(some) == n {
			return all, all[len(all)-1].Key, unlisted, nil
		}
	}
	return all, maxKey, unlisted, nil
}

// look verifies a copy and repairs it if necessary. w is the expected copy according to possibly
// stale metadata, or nil. An error means that the copy cannot be judged now.
func (s *Scrubber) look(ctx context.Context, r *Result, key cluster.BlobKey, w *Want) error {
	info, err := s.cfg.Store.Verify(ctx, key)
	switch {
	case err == nil:
		r.Copies++
		r.Bytes += uint64(info.Len)
		if w == nil || w.matches(info) {
			r.Well = append(r.Well, key)
			return nil
		}
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, cluster.ENOBLOB):
		if w == nil {
			return nil // deleted meanwhile
		}
	case damaged(err):
		r.Copies++
	default:
		return err
	}
	return s.heal(ctx, r, key)
}

func (w *Want) matches(i segment.Info) bool { return w.Coded || i.Len == w.Len && i.CRC == w.CRC }

func damaged(err error) bool {
	return errors.Is(err, cluster.ECORRUPT) || errors.Is(err, cluster.EIO)
}

// heal confirms that a copy is corrupt, missing or has the wrong content, and then repairs it.
func (s *Scrubber) heal(ctx context.Context, r *Result, key cluster.BlobKey) error {
	w, ok, err := s.cfg.Catalog.Lookup(ctx, s.cfg.ID, key, mutation.ScrubConfirms.Holds())
	if errors.Is(err, ErrGroupUnavailable) {
		s.verifyOnly(ctx, r, key, err)
		return nil
	}
	if err != nil {
		return err
	}
	if !ok {
		// The blob was freed or has moved, and garbage collection will remove the copy.
		r.Well = append(r.Well, key)
		return nil
	}
	info, cause := s.cfg.Store.Verify(ctx, key)
	switch {
	case cause == nil && w.matches(info):
		r.Well = append(r.Well, key)
		return nil // it has arrived in the meantime
	case cause != nil && !damaged(cause) && !errors.Is(cause, cluster.ENOBLOB):
		return cause
	}
	missing := errors.Is(cause, cluster.ENOBLOB)
	if missing {
		r.Missing++
	} else {
		r.Bad++
	}
	err = s.repair(ctx, w)
	switch {
	case err == nil:
		r.Repaired++
		r.Bytes += uint64(w.Len)
		r.Well = append(r.Well, key)
		s.cfg.Logger.Warn("repaired a replica from another disk", "store", uint32(s.cfg.ID),
			"volume", uint32(key.Group), "blob", key.Blob, "shard", key.Shard, "was", describe(cause))
	case ctx.Err() != nil:
		return ctx.Err()
	default:
		r.Failed++
		r.Problems = append(r.Problems, Problem{Key: key, Missing: missing, Text: fmt.Sprintf("%s, and could not be repaired: %v", describe(cause), err)})
	}
	return nil
}

// verifyOnly handles a suspect copy whose record cannot be read. A damaged one becomes a problem,
// so that its repair is retried. An existing problem stays.
func (s *Scrubber) verifyOnly(ctx context.Context, r *Result, key cluster.BlobKey, unavailable error) {
	r.Uncompared++
	if _, cause := s.cfg.Store.Verify(ctx, key); damaged(cause) {
		r.Bad++
		r.Failed++
		r.Problems = append(r.Problems, Problem{Key: key, Text: fmt.Sprintf("%s, and could not be repaired: %v", describe(cause), unavailable)})
	}
}

func describe(cause error) string {
	switch {
	case cause == nil:
		return "does not match the volume's checksum"
	case errors.Is(cause, cluster.ENOBLOB):
		return "is missing"
	}
	return "is damaged"
}

// repair fetches a copy, verifies it against the blob's record, stores it and reads it back.
func (s *Scrubber) repair(ctx context.Context, w Want) error {
	f, err := s.cfg.Source.Fetch(ctx, s.cfg.ID, w)
	if err != nil {
		return err
	}
	if f.Release != nil {
		defer f.Release()
	}
	if mutation.ScrubVerifies.Holds() {
		if err := w.verify(f); err != nil {
			return err
		}
	}
	if _, err = s.cfg.Store.Replace(ctx, w.Key, segment.Meta{Set: w.Set, Epoch: w.Epoch}, f.Sums, f.Data); err != nil {
		return err
	}
	if mutation.ScrubReadsBack.Broken() {
		return nil
	}
	info, err := s.cfg.Store.Verify(ctx, w.Key)
	if err == nil && !w.matches(info) {
		err = fmt.Errorf("the repaired replica has %d bytes with checksum %08x: %w", info.Len, info.CRC, cluster.ECORRUPT)
	}
	return err
}

// verify checks a fetched copy against the blob's record.
func (w *Want) verify(f Fetched) error {
	n := len(f.Data)
	switch {
	case n == 0 || len(f.Sums) != checksum.Size(n) || f.Sums.Verify(f.Data) >= 0:
		return fmt.Errorf("the source replica was corrupted in transit: %w", cluster.ECORRUPT)
	case !w.Coded && (uint32(n) != w.Len || f.Sums.Whole(n) != w.CRC):
		return fmt.Errorf("the source replica has %d bytes with checksum %08x, expected %d with %08x: %w",
			n, f.Sums.Whole(n), w.Len, w.CRC, cluster.ECORRUPT)
	}
	return nil
}

// Others returns the members other than self.
func (w *Want) Others(self cluster.StoreID) []cluster.StoreID {
	return slices.DeleteFunc(slices.Clone(w.Members), func(id cluster.StoreID) bool { return id == self })
}
