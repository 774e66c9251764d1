package safety

import (
	"context"
	"iter"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// logPage is how many recorded deletions are read at a time.
const logPage = 256

// Change pauses or resumes the deletions of a job. One that waits in Pass.Await notices that.
func Change(ctx context.Context, v Volume, job volume.JobKey, title string, change volume.GuardChange) error {
	return v.Commit(ctx, volume.ChangeGuard{JobKey: job, Change: change, Title: title})
}

// Confirm releases the brake for the share that a job had when the caller read it, because the job may
// have counted more since.
func Confirm(ctx context.Context, v Volume, job Stop) error {
	return v.Commit(ctx, volume.ChangeGuard{JobKey: job.JobKey, Change: volume.GuardConfirm, Title: job.Title, Share: job.Held})
}

// A Stop is a job whose deletions are paused, or wait for confirmation.
type Stop struct {
	volume.JobKey
	volume.DeletionGuard
}

// Stops returns the jobs of a volume that may not delete now.
func Stops(v volume.View) (stops []Stop) {
	for _, j := range v.Jobs("") {
		g := v.DeletionGuard(j.JobKey)
		if j.State != volume.JobActive { // its pass was cancelled or has failed
			g.Held = Share{}
		}
		if g.Paused || g.IsHeld() {
			stops = append(stops, Stop{j.JobKey, g})
		}
	}
	return stops
}

// Expired returns the removals to free at a time. While the cluster's deletions are paused, bins do not expire.
func Expired(v volume.View, now cluster.Time, paused bool) (due []volume.Removal) {
	for _, r := range v.Removals() {
		if r.Freeing || r.Due <= now && !(paused && v.IsBin(&r)) {
			due = append(due, r)
		}
	}
	return due
}

// Log yields the recorded deletions of a volume from a time on, oldest first.
func Log(v volume.View, since cluster.Time) iter.Seq[volume.Deletion] {
	return func(yield func(volume.Deletion) bool) {
		var queues []*logReader
		for _, cause := range volume.DeletionCauses {
			queues = append(queues, &logReader{view: v, cause: cause})
		}
		for {
			var oldest *logReader
			for _, q := range queues {
				if q.fill() && (oldest == nil || q.page[0].Time < oldest.page[0].Time) {
					oldest = q
				}
			}
			if oldest == nil {
				return
			}
			d := oldest.page[0]
			oldest.page = oldest.page[1:]
			if d.Time >= since && !yield(d) {
				return
			}
		}
	}
}

// A logReader reads the deletions of one cause.
type logReader struct {
	view  volume.View
	cause volume.DeletionCause
	page  []volume.Deletion
	next  uint64
	ended bool
}

// fill reads the next page if the last is used up, and reports whether there is another deletion.
func (r *logReader) fill() bool {
	if len(r.page) == 0 && !r.ended {
		r.page, r.next = r.view.Deletions(r.cause, r.next, logPage)
		r.ended = len(r.page) < logPage
	}
	return len(r.page) > 0
}
