// Package review keeps each blob at the classes of the files that use it, however those
// files got their data. A clone or a restore shares blobs that were written for another class.
//
// The volume's state machine queues the blobs whose files have changed, and lists those that
// are too weak for one of them. A pass has three stages:
//
//  1. It lists the weak blobs of moved files, and continues the audit, which finds those that no command has queued.
//  2. It rewrites the weak blobs with more redundancy.
//  3. For each queued blob, it finds the files that really refer to it and records them, which
//     frees the blob for the cold tier and for compaction. It then moves the blob to the disks
//     of those files, or back from a remote, and takes it off the queue.
//
// Every step can be repeated, by any node. The positions that a Reviewer keeps in memory only
// spread the work evenly over its passes.
package review

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	passRecords  = 1 << 20 // records that each scan reads in one pass, roughly
	auditRecords = 1 << 16 // extents per step of an audit
	passRaises   = 1 << 10 // commands
	weakPage     = 16      // blobs; a page with a failure ends the stage
	parallel     = 4       // blobs that move concurrently
)

// A Volume is a volume's group; *member.Volume is one.
type Volume interface {
	View() volume.View
	Commit(ctx context.Context, c fsm.Body) error
}

// A Reviewer reviews the blobs of one volume.
// It is not safe for concurrent use, but several nodes may run one each.
type Reviewer struct {
	Volume Volume
	// Conform is recode.Recoder.Conform.
	Conform func(ctx context.Context, b cluster.BlobID, weakFor cluster.Class) error
	Now     func() cluster.Time
	// Proceed returns false to end a pass early.
	Proceed func() bool
	// Level returns the cluster's feature level.
	Level func() cluster.Level

	lastWeak, lastReviewed cluster.BlobID
	census                 census
}

// Pass does a bounded amount of scanning, and moves the blobs that need it. A blob that
// fails stays listed and does not stop the others.
func (r *Reviewer) Pass(ctx context.Context) error {
	return errors.Join(r.raise(ctx), r.audit(ctx), r.strengthen(ctx), r.review(ctx))
}

func (r *Reviewer) running(ctx context.Context) bool { return ctx.Err() == nil && r.Proceed() }

func (r *Reviewer) audit(ctx context.Context) error {
	for read := 0; read < passRecords && r.running(ctx); read += auditRecords {
		step, due := r.Volume.View().NextAuditStep(r.Now(), auditRecords)
		if !due {
			break
		}
		// A conflict means that the reply was lost, or that another node took the step.
		if err := r.Volume.Commit(ctx, step); err != nil && !errors.Is(err, cluster.ECONFLICT) {
			return fmt.Errorf("auditing redundancy: %w", err)
		}
		if step.To == "" {
			break
		}
	}
	return nil
}

// RaiseDue reports whether files wait for the redundancy of the directories into which they were moved.
func (r *Reviewer) RaiseDue() bool {
	return r.Level() >= volume.FeatureRaises.Level && r.Volume.View().RaiseDue()
}

func (r *Reviewer) raise(ctx context.Context) error {
	for step := 0; step < passRaises && r.running(ctx) && r.RaiseDue(); step++ {
		if err := r.Volume.Commit(ctx, volume.StepAudit{Raises: true}); err != nil {
			return fmt.Errorf("giving moved files the redundancy of their directories: %w", err)
		}
	}
	return nil
}

// strengthen continues through the list of weak blobs. It stops after a page with a failure,
// so that a full disk does not cause every blob to be read in vain in every pass.
func (r *Reviewer) strengthen(ctx context.Context) error {
	for r.running(ctx) {
		var page []volume.WeakBlob
		page, r.lastWeak = r.Volume.View().WeakBlobs(r.lastWeak, weakPage)
		if _, err := each(page, func(b volume.WeakBlob) error { return r.Conform(ctx, b.ID, b.Class) }); err != nil {
			return fmt.Errorf("giving data the redundancy of its class: %w", err)
		}
		if r.lastWeak == 0 {
			break
		}
	}
	return nil
}

// review continues through the review queue.
func (r *Reviewer) review(ctx context.Context) error {
	view := r.Volume.View()
	for read := 0; read < passRecords && r.running(ctx); {
		s := r.nextSearch(view)
		read += len(s.blobs) + s.scanFiles(view)
		if err := r.settle(ctx, s.results()); err != nil {
			return err
		}
		if r.lastReviewed == 0 {
			break
		}
	}
	if !r.running(ctx) {
		return nil
	}
	return r.settle(ctx, r.census.advance(view, r.Now()))
}

// nextSearch takes the next entries of the queue. It leaves those whose owners are not
// recorded to the census.
func (r *Reviewer) nextSearch(view volume.View) *search {
	s := &search{}
	page := view.Reviews(r.lastReviewed, searchBlobs)
	for _, entry := range page {
		// The blob is read after its entry, so any later change invalidates the entry.
		b, exists := view.Blob(entry.Blob)
		owners, known := view.Owners(&b)
		if exists && b.Counted && !known {
			r.census.add(entry, &b, r.Now())
		} else {
			s.add(entry, &b, owners)
		}
		if r.lastReviewed = entry.Blob; len(s.files) >= searchFiles {
			return s
		}
	}
	if len(page) < searchBlobs {
		r.lastReviewed = 0
	}
	return s
}

// settle records the owners that a search has found, moves the blobs, and dequeues them.
func (r *Reviewer) settle(ctx context.Context, reviews []volume.Review) error {
	view := r.Volume.View()
	changed := slices.DeleteFunc(slices.Clone(reviews), func(x volume.Review) bool {
		b, _ := view.Blob(x.Blob)
		owners, known := view.Owners(&b)
		return len(x.Owners) == 0 || known && slices.Equal(sortedSet(owners), x.Owners)
	})
	if err := r.commit(ctx, changed, false); err != nil {
		return err
	}
	for page := range slices.Chunk(reviews, volume.MaxReviews) {
		if !r.running(ctx) {
			break
		}
		done, err := each(page, func(x volume.Review) error { return r.Conform(ctx, x.Blob, cluster.Class{}) })
		if err != nil {
			if last := page[len(page)-1].Blob; last != reviews[len(reviews)-1].Blob {
				r.lastReviewed = last // the next pass continues with the blobs that this one skips
			}
			err = fmt.Errorf("moving data to the disks of its class: %w", err)
		}
		if err = errors.Join(err, r.commit(ctx, done, true)); err != nil {
			return err
		}
	}
	return nil
}

// commit proposes reviews in commands of the permitted size.
func (r *Reviewer) commit(ctx context.Context, reviews []volume.Review, finish bool) error {
	for len(reviews) > 0 {
		n, owners := 0, 0
		for ; n < min(len(reviews), volume.MaxReviews) && owners+len(reviews[n].Owners) <= volume.MaxOwners; n++ {
			owners += len(reviews[n].Owners)
		}
		if err := r.Volume.Commit(ctx, volume.ReviewBlobs{Reviews: reviews[:n], Finish: finish}); err != nil {
			return fmt.Errorf("recording the owners of shared data: %w", err)
		}
		reviews = reviews[n:]
	}
	return nil
}

// each calls fn for all items concurrently. It returns those that succeeded, and one error.
func each[T any](items []T, fn func(T) error) (done []T, err error) {
	var g errgroup.Group
	g.SetLimit(parallel)
	var mu sync.Mutex
	for _, item := range items {
		g.Go(func() error {
			if err := fn(item); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			done = append(done, item)
			return nil
		})
	}
	err = g.Wait()
	return done, err
}

func sortedSet[T cmp.Ordered](list []T) []T {
	slices.Sort(list)
	return slices.Compact(list)
}
