package member

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member/internal/links"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/wait"
)

// Small probes pass a link that drops only large packets, as after the loss of a setting for
// jumbo frames, but real work does not. So a node also tests a link with
// full-size messages: at once when work on it stalls, and otherwise at a rate that does not depend
// on the number of nodes.

// idleWidthEvery is the time between two full-size probes of a node on which nothing stalls.
const idleWidthEvery = time.Minute

// surveyLocked learns what it can from real work, and starts the full-size probes that are due.
func (lm *linkMonitor) surveyLocked(now time.Time) {
	if now.Sub(lm.surveyed) < maxHeartbeatEvery/2 {
		return
	}
	for id, t := range lm.cfg.Peer.Traffic() {
		p := lm.peers[id]
		if t.Stalled {
			p = lm.watchLocked(id, now)
		}
		if p == nil {
			continue
		}
		if t.SentFullSize {
			p.width.Arrived(links.Outbound, lm.surveyed)
		}
		if t.ReceivedFullSize {
			p.width.Arrived(links.Inbound, lm.surveyed)
		}
		if t.Stalled && p.width.Proven().Before(lm.surveyed) {
			p.widthNow.Notify()
		}
	}
	lm.surveyed = now
	if now.Sub(lm.idleProbed) >= idleWidthEvery {
		lm.idleProbed = now
		lm.probeOldestLocked(now)
	}
	if now.Sub(lm.lossCounted) >= links.LossInterval {
		lm.lossCounted = now
		lm.countLossLocked(now)
	}
}

// probeOldestLocked probes the working link that has gone the longest without a proof or a probe.
func (lm *linkMonitor) probeOldestLocked(now time.Time) {
	var due *probedPeer
	oldest := now.Add(-idleWidthEvery / 2)
	for _, p := range lm.peers {
		last := p.width.Proven()
		if p.idleProbed.After(last) {
			last = p.idleProbed
		}
		if !p.reach.Broken() && last.Before(oldest) {
			due, oldest = p, last
		}
	}
	if due != nil {
		due.idleProbed = now
		due.widthNow.Notify()
	}
}

func (lm *linkMonitor) countLossLocked(now time.Time) {
	segments := lm.cfg.Peer.Segments()
	for id, s := range segments {
		if s.Lost() > 0 {
			lm.watchLocked(id, now)
		}
	}
	for id, p := range lm.peers {
		if p.broken() {
			p.loss = links.Loss{} // health reports the broken link instead
		} else {
			p.loss.Observe(segments[id].Sent, segments[id].Lost())
		}
	}
}

// widthLoop runs the full-size probes of one node until ctx ends. It repeats them while they fail.
func (lm *linkMonitor) widthLoop(ctx context.Context, id cluster.NodeID, p *probedPeer) {
	for {
		select {
		case <-p.widthNow:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		lm.probeWidth(ctx, id, p)
		if !wait.Sleep(ctx, lm.probeTimeout()-time.Since(began)) {
			return
		}
		lm.mu.Lock()
		if p.width.Doubtful() {
			p.widthNow.Notify()
		}
		lm.mu.Unlock()
	}
}

// probeWidth exchanges reports on a new connection, because those in use may be stalled. It then
// sends a full-size message each way. Their loss counts only if the reports were exchanged promptly.
func (lm *linkMonitor) probeWidth(ctx context.Context, id cluster.NodeID, p *probedPeer) {
	dialCtx, cancel := context.WithTimeout(ctx, lm.probeTimeout())
	defer cancel()
	probe, err := lm.cfg.Peer.DialProbe(dialCtx, lm.addrOf(id))
	if err != nil {
		return // the small probes judge a node that cannot be called
	}
	defer probe.Close()
	began := time.Now()
	if lm.probe(ctx, id, probe) != nil {
		return
	}
	prompt := links.Prompt(time.Since(began), lm.probeTimeout())

	ctx, cancel = context.WithTimeout(ctx, lm.probeTimeout())
	defer cancel()
	direction, err := links.Outbound, probe.SendFullSize(ctx)
	if err == nil {
		direction, err = links.Inbound, probe.ReceiveFullSize(ctx)
	}
	switch {
	case err == nil:
		lm.judge(id, p, nil, func() { p.width.Passed(began) })
	case prompt && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, peer.ErrConnection)):
		lm.judge(id, p, errNarrow, func() { lm.failWidthLocked(p, direction, began) })
	}
}

var errNarrow = errors.New("the link loses large packets; check the MTU")

// failWidthLocked records a lost full-size message. The cause is often one node's port, and the
// ranking is right only with all of its links, so the first loss starts a probe of each.
func (lm *linkMonitor) failWidthLocked(p *probedPeer, d links.Direction, began time.Time) {
	first := !p.width.Doubtful()
	p.width.Failed(d, began)
	if first && p.width.Doubtful() {
		lm.probeWidthsLocked()
	}
}

func (lm *linkMonitor) probeWidthsLocked() {
	for _, p := range lm.peers {
		p.widthNow.Notify()
	}
}
