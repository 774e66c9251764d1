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
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/event"
)

// A source is a backup with the state that only its job needs.
type source struct {
	manifest
	Request  uint64            `json:"request"` // the last one before its snapshot
	Snapshot volume.SnapshotID `json:"snapshot"`
	Base     volume.SnapshotID `json:"base,omitempty"`
	Draft    draft             `json:"draft,omitzero"`
	Scanned  bool              `json:"scanned,omitempty"` // Draft, if any, is a merged layer
	Skipped  draft             `json:"skipped,omitzero"`  // of manifest.Missing
	Uploads  sequence          `json:"uploads,omitzero"`
	// EveryInode is set in the first incremental backup with Contents, because the earlier layers lack the classes.
	EveryInode bool `json:"every_inode,omitempty"`
}

// witnesses returns the newest objects of s, which a stale copy of the repository lacks.
func (s *source) witnesses() (keys []string) {
	if n := len(s.Settings); n > 0 {
		keys = append(keys, s.Settings[n-1].Index.key(s.Chain))
	}
	if n := len(s.Layers); n > 0 {
		keys = append(keys, s.Layers[n-1].Index.key(s.Chain))
	}
	if n := len(s.Draft.Segments); n > 0 {
		keys = append(keys, s.Draft.Segments[n-1].ID.key(s.Chain))
	}
	return keys
}

// backUp creates a backup if one is due, and then applies the retention.
func (t *task) backUp(ctx context.Context) error {
	if err := t.repo.checkOwner(t.Volume.View()); err != nil {
		return err
	}
	if err := t.Stores.checkCluster(&t.spec); err != nil {
		return durable.Permanent(err)
	}
	if err := t.checkRecovered(ctx); err != nil {
		return err
	}
	c := &t.cursor
	due := c.Pending != nil || c.Last == nil || t.spec.Every > 0 && t.scheduled(c.Last.Time)
	if !due && c.Last.Request >= t.spec.Request {
		if err := t.includeInner(ctx); err != nil {
			return err
		}
		if c.Missed != "" { // the retries for a pool that is down need no prune each
			return c.missedInner()
		}
	}
	for ; due || c.Last.Request < t.spec.Request; due = false {
		if err := t.create(ctx); errors.Is(err, errDamaged) {
			return fmt.Errorf("%w: run `hawser backup create --full`", err)
		} else if err != nil {
			return err
		}
	}
	oldestNeeded := c.Last.Snapshot
	if t.spec.isArchive() { // no archive builds on another
		oldestNeeded++
	}
	if err := deleteSnapshots(ctx, t.Volume, t.run.Job().ID, oldestNeeded); err != nil {
		return err
	}
	if t.spec.Every > 0 {
		t.run.RepeatAt(c.Last.Time.Add(t.spec.interval()))
	}
	if t.spec.Junctions && c.Missed == "" && c.Included != t.spec.Request {
		c.Included = t.spec.Request
		if err := t.save(ctx); err != nil {
			return err
		}
	}
	return errors.Join(c.missedInner(), t.applyRetention(ctx))
}

// scheduled reports whether the schedule asks for another backup after the one that was made at last.
// It does if that is far in the future: a wrong clock must not stop the backups.
func (t *task) scheduled(last time.Time) bool {
	age := timeOf(t.Volume.Now()).Sub(last)
	return age >= t.spec.interval() || age < -max(t.spec.Every, time.Minute)
}

// interval returns the time from a backup until the schedule begins the next one.
func (s *Spec) interval() time.Duration {
	if s.Outer.Job != 0 {
		return s.Every + innerDelay
	}
	return s.Every
}

func (t *task) create(ctx context.Context) error {
	if err := t.repo.checkPlaintext(false); err != nil {
		return err
	}
	newest, err := t.repo.newest(ctx, 0)
	if err = cmp.Or(err, t.checkNewest(newest)); err == nil {
		err = t.beginOrResume(ctx, newest)
	}
	if err != nil {
		return err
	}
	s := t.cursor.Pending
	if err := t.repo.checkSame(ctx, s.witnesses()...); err != nil {
		return err
	}
	if err := t.includeInner(ctx); err != nil {
		return err
	}
	w := &layerWriter{uploader: &uploader{repo: t.repo, backup: s}, draft: &s.Draft, fanout: t.tuning.fanout}
	defer w.wait() // uploads remain only after another error
	if !s.Scanned {
		err = t.scan(ctx, s, w)
	}
	for err == nil && mergeFrom(s.Layers) >= 0 {
		err = t.mergeLayers(ctx, s, w)
	}
	if err != nil {
		return err
	}
	return t.publish(ctx, s)
}

func (t *task) beginOrResume(ctx context.Context, newest backupID) error {
	if t.canResume(newest) {
		return t.resume(ctx, newest)
	}
	if c := &t.cursor; c.Abandoned == nil {
		t.Stores.abandon(c, newest)
	} else if newest.Number >= c.Abandoned.Number { // prune decides about its objects now
		c.Abandoned = nil
	}
	if err := t.tolerate(t.repo.freeAbandoned(ctx, t.run, &t.cursor)); err != nil {
		return err
	}
	t.cursor.Abandoned = nil
	return t.begin(ctx, newest)
}

func (t *task) hasSnapshot(id volume.SnapshotID) bool {
	_, ok := t.Volume.View().Snapshot(id)
	return ok
}

func (t *task) canResume(newest backupID) bool {
	s := t.cursor.Pending
	if s == nil || s.Contents != nil && len(s.Settings) == 0 {
		return false
	}
	return s.Request >= t.spec.FullRequest && (newest.Number < s.Number || newest == s.backupID) &&
		(s.Scanned || t.hasSnapshot(s.Snapshot) && (s.Full || t.hasSnapshot(s.Base)))
}

func snapshotPrefix(job uint64) string { return fmt.Sprint(volume.BackupSnapshotPrefix, job, "-") }

// deleteSnapshots deletes a job's snapshots that are older than keep. Newer ones may belong
// to the next leader.
func deleteSnapshots(ctx context.Context, v Volume, job uint64, keep volume.SnapshotID) error {
	for _, s := range v.View().Snapshots() {
		if s.ID >= keep || !strings.HasPrefix(s.Name, snapshotPrefix(job)) {
			continue
		}
		if err := v.Commit(ctx, volume.DeleteSnapshot{ID: s.ID}); err != nil && !errors.Is(err, cluster.ECONFLICT) {
			return fmt.Errorf("delete snapshot %s: %w", s.Name, err)
		}
	}
	return nil
}

// begin starts a backup. It extends a chain only from the repository's newest backup.
func (t *task) begin(ctx context.Context, newest backupID) error {
	s := &source{Request: t.spec.Request, Uploads: t.newSequence()}
	s.Number, s.Chain, s.Full = newest.Number+1, rand.Uint64(), true
	switch last, dropped := t.cursor.Last, t.cursor.Pending; {
	case dropped != nil && dropped.Scanned: // a deposed leader may still publish it
		s.Number = max(s.Number, dropped.Number+1)
	case last == nil || last.Request < t.spec.FullRequest || t.spec.isArchive():
	case newest.Number < last.Number:
		return fmt.Errorf("%w: node %s does not find backup %d, so the destination was changed or differs between nodes", errDamaged, t.Stores.Node, last.Number)
	case newest == last.backupID && t.hasSnapshot(last.Snapshot):
		s.Chain, s.Full, s.Base, s.Layers = last.Chain, false, last.Snapshot, slices.Clone(last.Layers)
	}
	if last := t.cursor.Last; last != nil { // a follower may have seen it
		s.Number = max(s.Number, last.Number+1)
	}
	// The inner volumes go first, so that nothing in this backup is newer than its time.
	times := newInnerTimes()
	_ = t.askInner(ctx, times) // includeInner asks again, and reports the failures
	before, err := t.currentSettings()
	if err != nil {
		return err
	}
	j := t.run.Job()
	id, err := t.snapshotWithJunctions(ctx, s, fmt.Sprint(snapshotPrefix(j.ID), j.Version))
	if err != nil {
		return err
	}
	info, _ := t.Volume.View().Snapshot(id) // the scan notices if it is gone
	s.Snapshot, s.Volume, s.Time, s.Every = id, t.Volume.Name(), time.Unix(0, int64(info.Created)).UTC(), t.spec.Every
	s.Files, s.Bytes = info.Usage.Inodes, info.Usage.Bytes
	if t.cursor.Pending, t.progress = s, (volume.JobProgress{}); s.Full {
		t.progress.TotalFiles, t.progress.TotalBytes = s.Files, s.Bytes
	}
	if err := t.storeSettings(ctx, s, before, times); err != nil {
		return errors.Join(err, t.Volume.Commit(ctx, volume.DeleteSnapshot{ID: id}))
	}
	return t.save(ctx)
}

// scan writes the layer with the snapshot's changes.
func (t *task) scan(ctx context.Context, s *source, w *layerWriter) error {
	sc, err := scanSnapshots(t.Volume.View(), s.Base, s.Snapshot)
	if err == nil && t.spec.Repository.Directory != "" {
		err = t.limitToArchive(ctx, sc, s)
	}
	missing, sent := &layerWriter{uploader: w.uploader, draft: &s.Skipped, fanout: w.fanout}, s.Draft.After
	if err == nil {
		sc.wholeClasses, sc.everyInode = s.Contents != nil, s.EveryInode
		stream := sc.differences(ctx, s.Draft.After)
		if !s.Full {
			stream = sc.withRetries(stream, t.repo.missing(ctx, &t.cursor.Last.manifest, s.Draft.After))
		}
		err = inBatches(stream, t.tuning.batch, func(batch []*difference) error {
			if err := t.send(ctx, sc, w, missing, batch); err != nil {
				return err
			}
			sent = position{batch[len(batch)-1].UpdateKey}
			return t.checkpointIfDue(ctx, sent, w, missing)
		})
	}
	if _, unreadable := errors.AsType[*readError](err); unreadable && sent != s.Draft.After { // the next attempt need not send these files again
		return errors.Join(err, t.checkpoint(ctx, sent, w, missing))
	}
	if errors.Is(err, cluster.ESTALE) {
		return fmt.Errorf("a snapshot that the backup needs was deleted, so it starts again: %w", err)
	}
	if err != nil {
		return err
	}
	s.Gaps.name(ctx, sc.to, cluster.RootIno)
	s.Scanned, s.Missing = true, missing.finish(ctx)
	return t.finishLayer(ctx, w)
}

func (t *task) send(ctx context.Context, sc *scanner, w, missing *layerWriter, batch []*difference) error {
	s := t.cursor.Pending
	chunks := slices.DeleteFunc(slices.Clone(batch), func(d *difference) bool { return d.Kind != volume.UpdateData })
	err := inParallel(ctx, len(chunks), func(ctx context.Context, i int) error {
		err := sc.compareChunk(ctx, t.ReadBlob, chunks[i])
		if t.maySkip(ctx, chunks[i], err) {
			chunks[i].lost, err = err, nil
		}
		return err
	})
	if err = cmp.Or(sc.check(), err); err != nil {
		return err
	}
	for _, d := range batch {
		if d.lost != nil {
			if err := t.skip(ctx, missing, d); err != nil {
				return err
			}
		}
		if d.Kind == volume.UpdateData && len(d.pieces) == 0 {
			continue
		}
		if d.Kind == volume.UpdateInode && s.Contents != nil {
			sc.tally(s.Contents, d.inode)
		}
		d.backup = s.Number
		d.count(&t.progress)
		if err := w.add(ctx, &d.record); err != nil {
			return err
		}
	}
	for _, d := range chunks { // the writer has copied the data
		d.buffer.Release()
	}
	return nil
}

func (t *task) checkpointIfDue(ctx context.Context, after position, writers ...*layerWriter) error {
	// Under a low rate, the data in the buffers could take long to send.
	if !t.saveDue() && (t.spec.Rate == 0 || float64(writers[0].unflushed) < float64(t.spec.Rate)*t.tuning.checkpoint.Seconds()) {
		return nil
	}
	return t.checkpoint(ctx, after, writers...)
}

// checkpoint makes the records up to a position durable. The writers share one uploader.
func (t *task) checkpoint(ctx context.Context, after position, writers ...*layerWriter) error {
	for _, w := range writers {
		w.flush(ctx)
	}
	if err := writers[0].confirm(ctx); err != nil {
		return err
	}
	t.cursor.Pending.Draft.After = after
	return t.save(ctx)
}

func (t *task) finishLayer(ctx context.Context, w *layerWriter) error {
	s := t.cursor.Pending
	s.Layers = append(s.Layers, w.finish(ctx)...)
	if err := w.confirm(ctx); err != nil {
		return err
	}
	return t.save(ctx)
}

// mergeLayers replaces the top layers with one. It copies no file data.
func (t *task) mergeLayers(ctx context.Context, s *source, w *layerWriter) error {
	from := mergeFrom(s.Layers)
	stream := filter(t.repo.records(ctx, s.Chain, s.Layers[from:], s.Draft.After), func(r *record) bool { return from > 0 || r.dropRemovals() })
	if err := inBatches(stream, t.tuning.batch, func(batch []*record) error {
		for _, r := range batch {
			if err := w.add(ctx, r); err != nil {
				return err
			}
		}
		return t.checkpointIfDue(ctx, position{batch[len(batch)-1].UpdateKey}, w)
	}); err != nil {
		return err
	}
	s.Layers = s.Layers[:from]
	return t.finishLayer(ctx, w)
}

// publish uploads a manifest that the job's record already holds, so a deposed leader can
// only write the same bytes.
func (t *task) publish(ctx context.Context, s *source) error {
	newest, err := t.repo.newest(ctx, s.Number)
	if err != nil {
		return err
	}
	if newest.Number != 0 && newest != s.backupID {
		return fmt.Errorf("another job has written backup %d to the destination", newest.Number)
	}
	version := magic
	if s.Gaps != nil {
		version = gapsMagic
	}
	if err := t.repo.put(ctx, s.key(), wrapAs(version, s.key(), marshal(s.manifest))); err != nil {
		return err
	}
	if err := t.repo.checkSame(ctx, s.key()); err != nil {
		return err
	}
	t.cursor.Last, t.cursor.Pending = s, nil
	if err := t.save(ctx); err != nil {
		return err
	}
	if s.Gaps != nil {
		t.Logger.Warn("backup is incomplete", event.Backup.Attr(), "backup", s.Number, "files", s.Gaps.Files, "missing_bytes", s.Gaps.Bytes)
		return nil
	}
	t.Logger.Info("backup finished", event.Backup.Attr(), "backup", s.Number, "full", s.Full, "sent_bytes", s.Sent)
	return nil
}
