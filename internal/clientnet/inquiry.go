package clientnet

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// maxWitnesses bounds the nodes that call an address in one inquiry, and also the controls.
	maxWitnesses = 3
	// callTimeout bounds a question that makes a witness call.
	callTimeout = connectTime + replyTime + 2*askTimeout
	// maxInquiry is the longest that an inquiry takes, unless this node pauses. It has two rounds of questions, and the controls.
	maxInquiry = 3*callTimeout + Interval
)

// An inquiry finds out whether a new client could use one address of this node. It runs beside the
// checks of the network, because a call that fails takes longer than they may, and shares no state with them.
type inquiry struct {
	w       *Watcher
	network netip.Prefix
	source  netip.Addr // of this node's own calls
	target  netip.AddrPort
	began   time.Time

	witnesses []string
	doubted   []string // their calls have failed while those of others were answered
	urgent    bool     // ask all witnesses at once, instead of the first alone
	// A control is an address that works if the fault is the target's alone. If there
	// are none, the own addresses of the witnesses are the controls.
	controls []netip.AddrPort
}

// A finding is the result of an inquiry.
type finding struct {
	*inquiry
	result   ProbeResult // NotProbed if the witnesses prove nothing
	answered []string    // the witnesses whose calls were answered
	failed   []string
	alone    bool // the calls have failed, but a control has answered
}

func (q *inquiry) run(ctx context.Context) finding {
	f := finding{inquiry: q}
	first := min(1, len(q.witnesses))
	if q.urgent {
		first = len(q.witnesses)
	}
	answers := q.ask(ctx, q.witnesses[:first])
	if !slices.ContainsFunc(answers, func(a Answer) bool { return a.Probed == Answered }) {
		answers = append(answers, q.ask(ctx, q.witnesses[first:])...)
	}
	controls := slices.Clone(q.controls)
	for i, a := range answers {
		switch a.Probed {
		case NotProbed:
			continue
		case Answered:
			f.answered = append(f.answered, q.witnesses[i])
		default:
			f.failed = append(f.failed, q.witnesses[i])
			f.result = clearer(f.result, a.Probed)
		}
		if len(q.controls) == 0 {
			controls = append(controls, a.At)
		}
	}
	switch {
	case len(f.answered) > 0:
		f.result = Answered
	case len(f.failed) == 0, len(f.failed) == 1 && slices.Contains(q.doubted, f.failed[0]):
		f.result = NotProbed
	default:
		f.alone = f.result == Stranger || q.anyAnswers(ctx, controls)
	}
	return f
}

// clearer returns the result that says more about the cause of a failure. Mute ranks above silence,
// because it shows that the port admits a connection.
func clearer(a, b ProbeResult) ProbeResult {
	order := []ProbeResult{NotProbed, Unanswered, Refused, Mute, Stranger}
	if slices.Index(order, b) > slices.Index(order, a) {
		return b
	}
	return a
}

// ask has some witnesses call the target. The answer of one that does not reply in time is zero.
func (q *inquiry) ask(ctx context.Context, witnesses []string) []Answer {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answers := make([]Answer, len(witnesses))
	var wg sync.WaitGroup
	for i, node := range witnesses {
		wg.Go(func() {
			a, err := q.w.Ask(ctx, node, Question{Network: q.network, Probe: q.target, Name: q.w.Name})
			if err == nil {
				answers[i] = a
			}
		})
	}
	wg.Wait()
	return answers
}

// anyAnswers reports whether an NFS server answers this node at one of some addresses.
func (q *inquiry) anyAnswers(ctx context.Context, controls []netip.AddrPort) bool {
	pending, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	for _, at := range controls {
		wg.Go(func() {
			if q.w.call(pending, q.source, at, "") == Answered {
				cancel()
			}
		})
	}
	wg.Wait()
	return pending.Err() != nil && ctx.Err() == nil
}
