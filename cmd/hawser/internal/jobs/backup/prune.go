package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/idsum"
	"github.com/hawserfs/hawser/internal/objstore"
)

// deleteBatch is the number of deletions between progress reports.
const deleteBatch = 256

func (t *task) prune(ctx context.Context) error {
	if j := t.run.Job(); t.spec.VolumeSince < t.Volume.Record().Since { // by now it would delete other backups than those meant
		t.Logger.Warn("dropped a prune job, because the volume with its record was deleted meanwhile", event.Backup.Attr())
		return t.Volume.Commit(ctx, volume.DeleteJob{JobKey: j.JobKey, ID: j.ID})
	}
	p := pruner{repo: t.repo, candidates: t.tuning.candidates, report: func(backups, objects, bytes uint64) error {
		t.cursor.Backups += backups
		t.progress.Files += objects
		t.progress.Bytes += bytes
		return t.save(ctx)
	}}
	var err error
	if t.spec.Delegated {
		err = t.pruneForBackups(ctx, &p)
	} else {
		err = p.run(ctx, t.spec.Retention, timeOf(t.Volume.ConfirmedTime()))
	}
	if err != nil {
		return err
	}
	t.Logger.Info("pruned backups", event.Backup.Attr(), "backups", t.cursor.Backups, "freed_bytes", t.progress.Bytes)
	return nil
}

// A pruner deletes old backups and unreferenced objects. It keeps the newest backup that it
// saw and the objects of all later ones, so it is safe however late its requests arrive.
type pruner struct {
	repo       *Repository
	candidates int
	report     func(backups, objects, bytes uint64) error // of deletions
	confirm    func() error                               // if not nil, it must succeed just before backups are dropped

	kept    []backupID
	refusal atomic.Pointer[error] // the first one to delete an object
}

type chainObject struct {
	chain uint64
	objectID
}

// retain splits the backups into those that a retention drops and those that it keeps. Ages
// count from the newest backup, but not from later than now, in case a wrong clock has stamped it.
func (r *Repository) retain(ctx context.Context, keep Retention, now time.Time) (dropped, kept []backupID, _ error) {
	ids, err := r.list(ctx, 0)
	if len(ids) == 0 || keep == (Retention{}) {
		return nil, ids, err
	}
	newest, err := r.manifest(ctx, ids[len(ids)-1])
	if err != nil {
		return nil, nil, err
	}
	if newest.Time.Before(now) {
		now = newest.Time
	}
	cut := max(0, len(ids)-int(max(keep.Keep, 1)))
	for i := 0; i < cut && keep.Within > 0; i++ {
		if m, err := r.manifest(ctx, ids[i]); err != nil {
			return nil, nil, err
		} else if now.Sub(m.Time) <= keep.Within {
			cut = i
		}
	}
	if cut, err = r.keepComplete(ctx, ids, cut); err != nil {
		return nil, nil, err
	}
	numbers, err := r.keptByPeriod(ctx, keep, ids, now)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range ids { // two backups that share a number stay or go together
		if id.Number >= ids[cut].Number || numbers[id.Number] {
			kept = append(kept, id)
		} else {
			dropped = append(dropped, id)
		}
	}
	return dropped, kept, nil
}

// keptByPeriod returns the numbers of the backups that keep.Periods selects. It fails if the time of a backup is unknown.
func (r *Repository) keptByPeriod(ctx context.Context, keep Retention, ids []backupID, now time.Time) (map[uint64]bool, error) {
	numbers := map[uint64]bool{}
	if keep.Periods.Total() == 0 {
		return numbers, nil
	}
	list := make([]Backup, len(ids))
	if err := inParallel(ctx, len(ids), func(ctx context.Context, i int) error {
		m, err := r.manifest(ctx, ids[i])
		list[i].Summary = m.Summary
		return err
	}); err != nil {
		return nil, err
	}
	for i, kept := range keep.byPeriod(list, now) {
		if kept {
			numbers[ids[i].Number] = true
		}
	}
	return numbers, nil
}

// byPeriod reports which backups r.Periods keeps. An incomplete backup stands only for a period that has no complete one.
func (r Retention) byPeriod(list []Backup, now time.Time) []bool {
	var order []int
	var times []time.Time
	for _, complete := range []bool{true, false} {
		for i, b := range list {
			if complete == (b.Gaps == nil) {
				order, times = append(order, i), append(times, b.Time)
			}
		}
	}
	kept := make([]bool, len(list))
	for i, selected := range r.Periods.Select(times, now) {
		kept[order[i]] = selected
	}
	return kept
}

// keepComplete lowers the index of the oldest kept backup to the newest complete one, if there is
// any. That may hold the last copy of a file that the later ones lack.
func (r *Repository) keepComplete(ctx context.Context, ids []backupID, cut int) (int, error) {
	for i := len(ids) - 1; i >= 0 && cut > 0; i-- {
		switch m, err := r.manifest(ctx, ids[i]); {
		case errors.Is(err, errDamaged):
		case err != nil || m.Gaps == nil:
			return min(cut, i), err
		}
	}
	return cut, nil
}

// Expired returns the numbers of the backups that a retention drops at the time now.
func (r *Repository) Expired(ctx context.Context, keep Retention, now time.Time) ([]uint64, error) {
	dropped, _, err := r.retain(ctx, keep, now)
	numbers := []uint64{}
	for _, id := range dropped {
		numbers = append(numbers, id.Number)
	}
	return numbers, err
}

func (p *pruner) run(ctx context.Context, keep Retention, now time.Time) (err error) {
	dropped, kept, err := p.repo.retain(ctx, keep, now)
	p.kept = kept
	if err == nil && len(kept) > 0 {
		err = p.collect(ctx, dropped)
	}
	if refusal := p.refusal.Load(); err == nil && refusal != nil {
		err = *refusal
	}
	if err != nil {
		return fmt.Errorf("prune: %w", err)
	}
	return nil
}

// listCandidates returns the next objects that no unfinished backup can own, with their sizes,
// and the last page that it has read.
func (p *pruner) listCandidates(ctx context.Context, from objstore.Position) (map[chainObject]int64, objstore.Page, error) {
	found, newest := map[chainObject]int64{}, p.kept[len(p.kept)-1]
	for {
		page, err := p.repo.store.List(ctx, p.repo.prefix+objectPrefix, from, min(objstore.MaxPage, p.candidates))
		for _, o := range page.Objects {
			chain, id, ok := parseObjectKey(strings.TrimPrefix(o.Key, p.repo.prefix))
			if ok && (id.Backup < newest.Number || id.Backup == newest.Number && chain == newest.Chain) {
				found[chainObject{chain, id}] = o.Size
			}
		}
		if from = page.Next; err != nil || !page.More || len(found) >= p.candidates {
			return found, page, err
		}
	}
}

// An objectFilter is a Bloom filter of the objects in use, which lets a prune of any size read the metadata
// once. It has every object that was added. At worst it also has one other object in 1,000, which then
// stays until a prune with another seed.
type objectFilter struct {
	seed  maphash.Seed
	words []uint64
}

// newObjectFilter takes 16 bytes for each object up to 16 MiB, and at least 2 bytes for each.
func newObjectFilter(objects int) objectFilter {
	words := max(1024, min(2*objects, 2<<20), objects/4)
	return objectFilter{seed: maphash.MakeSeed(), words: make([]uint64, words)}
}

func (f objectFilter) bits(o chainObject) (bits [8]uint64) {
	h := maphash.Comparable(f.seed, o)
	for i := range bits {
		h = idsum.Hash(h)
		bits[i] = h % (64 * uint64(len(f.words)))
	}
	return bits
}

func (f objectFilter) add(o chainObject) {
	for _, bit := range f.bits(o) {
		f.words[bit/64] |= 1 << (bit % 64)
	}
}

func (f objectFilter) has(o chainObject) bool {
	for _, bit := range f.bits(o) {
		if f.words[bit/64]&(1<<(bit%64)) == 0 {
			return false
		}
	}
	return true
}

// eachCandidates calls fn for each further result of listCandidates after a page.
func (p *pruner) eachCandidates(ctx context.Context, last objstore.Page, fn func(map[chainObject]int64) error) (err error) {
	for last.More && err == nil {
		var candidates map[chainObject]int64
		if candidates, last, err = p.listCandidates(ctx, last.Next); err == nil {
			err = fn(candidates)
		}
	}
	return err
}

// collect deletes the candidates that no kept backup needs. It deletes nothing, not even
// the dropped backups, unless the metadata of all kept ones is readable.
func (p *pruner) collect(ctx context.Context, dropped []backupID) error {
	first, page, err := p.listCandidates(ctx, objstore.Position{})
	if err != nil {
		return err
	}
	count := len(first)
	if err := p.eachCandidates(ctx, page, func(more map[chainObject]int64) error {
		count += len(more)
		return nil
	}); err != nil {
		return err
	}
	used := newObjectFilter(count)
	var previous *manifest
	for _, id := range p.kept {
		m, err := p.repo.manifest(ctx, id)
		if err == nil {
			err = p.mark(ctx, previous, m, func(o objectID) { used.add(chainObject{id.Chain, o}) })
		}
		if previous = m; err != nil {
			return err
		}
	}
	if err := p.dropManifests(ctx, dropped); err != nil {
		return err
	}
	sweep := func(candidates map[chainObject]int64) error {
		maps.DeleteFunc(candidates, func(o chainObject, _ int64) bool { return used.has(o) })
		return p.deleteObjects(ctx, candidates)
	}
	if err := sweep(first); err != nil {
		return err
	}
	return p.eachCandidates(ctx, page, sweep)
}

func (p *pruner) deleteObjects(ctx context.Context, garbage map[chainObject]int64) error {
	for batch := range slices.Chunk(slices.Collect(maps.Keys(garbage)), deleteBatch) {
		refused := make([]bool, len(batch))
		if err := inParallel(ctx, len(batch), func(ctx context.Context, i int) error {
			err := p.repo.store.Delete(ctx, p.repo.prefix+batch[i].key(batch[i].chain))
			if refused[i] = errors.Is(err, objstore.ErrDenied); refused[i] { // it may be the only one that is locked
				p.refusal.CompareAndSwap(nil, &err)
				return nil
			}
			return err
		}); err != nil {
			return err
		}
		var objects, bytes uint64
		for i, o := range batch {
			if !refused[i] {
				objects, bytes = objects+1, bytes+uint64(garbage[o])
			}
		}
		if objects == 0 {
			continue
		}
		if err := p.report(0, objects, bytes); err != nil {
			return err
		}
	}
	return nil
}

// mark calls used for the objects that m needs beyond those of previous.
func (p *pruner) mark(ctx context.Context, previous, m *manifest, used func(objectID)) error {
	layers, stream := p.repo.added(ctx, previous, m, position{})
	for _, l := range slices.Concat(layers, m.Missing, m.Settings) {
		segments, indexes, err := p.repo.segments(ctx, m.Chain, l)
		if err != nil {
			return err
		}
		for _, s := range segments {
			used(s.ID)
		}
		for _, id := range indexes {
			used(id)
		}
	}
	for r, err := range stream {
		if err != nil {
			return err
		}
		for _, piece := range r.pieces {
			used(piece.pack)
		}
	}
	return nil
}

// dropManifests raises the floor, which also hides a manifest that a deposed leader writes
// again, and deletes what is below it. It also deletes the dropped manifests between the kept ones.
// If a leader that has stalled since then writes one of those again, that backup shows as damaged until
// the next prune, which selects the same backups of its period and so drops it again.
func (p *pruner) dropManifests(ctx context.Context, dropped []backupID) error {
	r, floor := p.repo, p.kept[0].Number
	if len(dropped) > 0 && p.confirm != nil {
		if err := p.confirm(); err != nil {
			return err
		}
	}
	if len(dropped) > 0 && dropped[0].Number < floor {
		key := fmt.Sprintf(floorFormat, floor)
		if err := r.put(ctx, key, wrap(key, nil)); err != nil {
			return err
		}
	}
	if err := inParallel(ctx, len(dropped), func(ctx context.Context, i int) error {
		if dropped[i].Number < floor {
			return nil
		}
		return r.store.Delete(ctx, r.prefix+dropped[i].key())
	}); err != nil {
		return err
	}
	if len(dropped) > 0 {
		if err := p.report(uint64(len(dropped)), 0, 0); err != nil {
			return err
		}
	}
	for o, err := range objstore.All(ctx, r.store, r.prefix+manifestPrefix, "") {
		if id, _, ok := parseManifestKey(strings.TrimPrefix(o.Key, r.prefix)); ok && id.Number < floor {
			err = r.store.Delete(ctx, o.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
