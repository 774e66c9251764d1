package replica

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	pollWait     = time.Second      // for a digest, before progress is returned instead
	stallTimeout = 30 * time.Second // without progress, after which a replica is skipped
	firstRetry   = time.Second      // doubles while a problem persists
)

// A request of peer.ServiceReplica polls the digest at Index, or delivers Report.
type request struct {
	Index  uint64  `json:"index,omitempty"`
	Report *Report `json:"report,omitempty"`
}

// A reply to a poll has a Digest, or else the progress towards one.
type reply struct {
	Digest
	Applied uint64 `json:"applied,omitempty"`
	Bytes   uint64 `json:"bytes,omitempty"`
}

// Compare collects the digests of all members at a common index. It changes no
// replica; Publish does. progress may be nil, and is called concurrently.
func (r *Replica) Compare(ctx context.Context, progress func(node cluster.NodeID, bytes uint64)) (Report, error) {
	select {
	case r.comparing <- struct{}{}:
		defer func() { <-r.comparing }()
	case <-ctx.Done():
		return Report{}, ctx.Err()
	}
	index, err := r.mark(ctx)
	if err != nil {
		return Report{}, fmt.Errorf("failed to start a comparison of group %d, which needs a quorum: %w", r.cfg.ID, err)
	}
	members, err := r.Group.Members()
	if err != nil {
		return Report{}, err
	}
	report := Report{Index: index, Results: make([]Result, len(members))}
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			digest, err := r.collect(ctx, m.ID, index, progress)
			report.Results[i] = Result{Node: m.ID, Voter: m.Voter, Digest: digest}
			if err != nil {
				report.Results[i].Skipped = oneLine(err)
			}
		})
	}
	wg.Wait()
	return report, ctx.Err()
}

// mark commits a mark and waits until it is applied here, so that the membership is
// current.
func (r *Replica) mark(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	index, result, err := r.Group.Propose(ctx, fsm.AppendCommand(nil, fsm.Envelope{Time: r.Group.Now()}, &fsm.Mark{}))
	if err != nil {
		return 0, err
	}
	if _, err := fsm.SplitResult(result); err != nil {
		return 0, err
	}
	return index, r.Group.WaitApplied(ctx, index)
}

// collect polls a member for as long as it makes progress.
func (r *Replica) collect(ctx context.Context, node cluster.NodeID, index uint64, progress func(cluster.NodeID, uint64)) (Digest, error) {
	var last reply
	for advanced := time.Now(); time.Since(advanced) < stallTimeout; {
		a, err := r.call(ctx, node, request{Index: index})
		if err != nil {
			return Digest{}, err
		}
		if a.Digest != (Digest{}) {
			return a.Digest, nil
		}
		if a != last {
			last, advanced = a, time.Now()
		}
		if progress != nil {
			progress(node, a.Bytes)
		}
	}
	return Digest{}, fmt.Errorf("no progress for %v", stallTimeout)
}

// Publish delivers a report to the members that were compared. An outvoted member
// restarts, so this node comes last. A member that misses the report gets the next one.
func (r *Replica) Publish(ctx context.Context, report Report) {
	var wg sync.WaitGroup
	for _, x := range report.Results {
		if x.Node != r.cfg.Self && x.Skipped == "" {
			wg.Go(func() { _, _ = r.call(ctx, x.Node, request{Report: &report}) })
		}
	}
	wg.Wait()
	r.accept(report)
}

// accept records a report and acts on what it says of this replica.
func (r *Replica) accept(report Report) {
	for _, p := range report.Problems() {
		r.cfg.Logger.Error("replica comparison found a problem", event.Repair.Attr(), "reason", p)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.compared = time.Now()
	if report.supersedes(r.report) {
		r.report = report
	}
	switch own := report.Of(r.cfg.Self); {
	case report.majority() == "":
	case !r.digests.computed(report.Index, own): // about an earlier replica on this node
	case !report.Outvoted(r.cfg.Self):
		r.verifiedLocked()
	case own.Corrupt != "":
		r.stopLocked(damage{Reason: own.Corrupt})
	default:
		r.stopLocked(damage{Diverged: true, Reason: fmt.Sprintf("state differs from the majority at index %d", report.Index)})
	}
}

// comparePeriodically compares as the leader every CompareEvery, and sooner while a
// problem is unresolved. A rebuilt or damaged replica starts comparisons itself.
func (r *Replica) comparePeriodically(ctx context.Context) {
	retry, attempts := wait.Backoff{First: firstRetry, Max: r.cfg.CompareEvery}, 0
	var attempted time.Time
	for wait.NextTick(ctx, min(firstRetry, r.cfg.CompareEvery)) {
		r.mu.Lock()
		suspect, unresolved := r.unverified || r.damage != nil, len(r.report.Problems()) > 0
		age := time.Since(r.compared)
		r.mu.Unlock()
		due := age >= r.cfg.CompareEvery
		if !suspect && !unresolved && !due {
			attempts = 0
			continue
		}
		leader, known := r.Group.Leader()
		if !known || leader != r.cfg.Self && !suspect || time.Since(attempted) < retry.Delay(attempts) {
			continue
		}
		report, err := r.Compare(ctx, nil)
		if err == nil {
			r.Publish(ctx, report)
		} else if ctx.Err() == nil {
			r.cfg.Logger.Warn("failed to compare replicas; will retry", "err", err)
		}
		attempted, attempts = time.Now(), attempts+1
	}
}

func (r *Replica) call(ctx context.Context, node cluster.NodeID, q request) (reply, error) {
	if node == r.cfg.Self {
		return r.handle(ctx, q)
	}
	addr, ok := r.cfg.Resolve(node)
	if !ok {
		return reply{}, fmt.Errorf("no known address for node %s", node)
	}
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	// If another node answered at the address, its digest would count twice.
	return r.cfg.Peer.CallJSON[reply](ctx, peer.Target{Addr: addr, Service: peer.ServiceReplica, Group: r.cfg.Channel, Node: node}, q)
}

func (r *Replica) serve(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, r.handle)
}

func (r *Replica) handle(ctx context.Context, q request) (reply, error) {
	if q.Report != nil {
		r.accept(*q.Report)
		return reply{}, nil
	}
	if cause := r.reads.failure(reportedAfter); cause != nil {
		return reply{Corrupt: oneLine(cause)}, nil // applying and hashing may both wait for that read
	}
	wait, cancel := context.WithTimeout(ctx, pollWait)
	defer cancel()
	if err := r.Group.WaitApplied(wait, q.Index); err != nil {
		if wait.Err() == nil {
			return reply{}, err
		}
		return reply{Applied: r.Group.Applied()}, ctx.Err()
	}
	j := r.digests.find(q.Index)
	if j == nil {
		return reply{}, cluster.EAGAIN.Errorf("no snapshot at index %d; the replica was catching up", q.Index)
	}
	digest, err := j.poll(wait)
	if err != nil {
		return reply{}, err
	}
	return reply{Digest: digest, Bytes: j.bytes.Load()}, ctx.Err()
}
