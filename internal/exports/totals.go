package exports

import (
	"context"
	"fmt"
	"hash/fnv"
	"math"
	"time"

	"github.com/hawserfs/hawser/internal/totals"
	"github.com/hawserfs/hawser/internal/wait"
)

// Totals returns the node's state of the total_ options, which the caller shares with the pool's other nodes.
func (s *Service) Totals() *totals.Table { return s.totals }

// hasTotals reports whether any of the total_ options is set.
func (o *Options) hasTotals() bool {
	return o.TotalLimits != (Limits{}) || o.TotalUserLimits != (Limits{})
}

// ruleID identifies a rule on all nodes. It stays the same when the rule's options or other rules change.
func ruleID(dir Dir, client string) uint64 {
	h := fnv.New64a()
	h.Write(fmt.Appendf(nil, "%d %d %d %s", dir.Volume, dir.Ino, dir.Gen, client))
	return h.Sum64()
}

// ownTotals gives a rule of the Table its own totals.
func ownTotals(r *Rule) string { return r.Client }

// claimTotals lets the attachments of a claim share their totals, although each node has its own rule.
// One total cannot have two rates, so attachments with other limits have other totals.
func claimTotals(r *Rule) string { return fmt.Sprint(r.Options.TotalLimits, r.Options.TotalUserLimits) }

// A turn is what a request costs in one total.
type turn struct {
	limit totals.Limit
	units int
}

// appendTurns appends the turns of a request. Those of the user come first, so that a user who
// exceeds a limit of their own does not fill the rule's queue.
func (l *Limiter) appendTurns(turns []turn, uid uint32, ops, bytes int) []turn {
	if !l.options.hasTotals() {
		return turns
	}
	add := func(kind totals.Kind, user uint32, rate uint64, units int) {
		if rate > 0 && units > 0 {
			turns = append(turns, turn{totals.Limit{Rule: l.id, Kind: kind, User: user, Rate: rate}, units})
		}
	}
	if l.options.limitsUser(uid) {
		add(totals.UserRequests, uid, l.options.TotalUserLimits.Operations, ops)
		add(totals.UserBytes, uid, l.options.TotalUserLimits.Bandwidth, bytes)
	}
	add(totals.RuleRequests, 0, l.options.TotalLimits.Operations, ops)
	add(totals.RuleBytes, 0, l.options.TotalLimits.Bandwidth, bytes)
	return turns
}

// takeTurns charges a request to the totals that let it pass at once, and returns the remaining turns.
func (l *Limiter) takeTurns(uid uint32, ops, bytes int) []turn {
	var buffer [4]turn
	turns := l.appendTurns(buffer[:0], uid, ops, bytes)
	for i, t := range turns {
		if !l.service.totals.Take(t.limit, t.units) {
			return append([]turn(nil), turns[i:]...)
		}
	}
	return nil
}

// RefusesRequest reports whether a user's request would wait too long for a total of operations. The server
// must then ask the client to repeat it later, because it cannot delay a reply indefinitely.
func (l *Limiter) RefusesRequest(uid uint32) bool { return l.crowded(uid, 1, 0) }

// RefusesData is RefusesRequest for the totals of bandwidth.
func (l *Limiter) RefusesData(uid uint32) bool { return l.crowded(uid, 0, 1) }

// Expect counts the bytes of a read or write for RefusesData while it is executed, so that a burst of slow requests
// is not accepted as a whole. The caller then repeats the call with the negative number.
func (l *Limiter) Expect(uid uint32, bytes int) {
	if l == nil {
		return
	}
	var buffer [4]turn
	for _, t := range l.appendTurns(buffer[:0], uid, 0, 1) {
		l.service.totals.Expect(t.limit, bytes)
	}
}

// Refusal returns the pause of a request that was refused for either reason.
func (l *Limiter) Refusal(uid uint32) Pause {
	return Pause{debtor: &debtor{limiter: l, uid: uid, refused: true}}
}

// Deferral returns the pause of a request that was executed although RefusesRequest holds. Its reply tries to enter the
// queues as often as a refused request would. If it entered at once, the server would refuse all other clients instead.
func (l *Limiter) Deferral(uid uint32) Pause {
	return Pause{debtor: &debtor{limiter: l, uid: uid, deferred: true}}
}

func (l *Limiter) crowded(uid uint32, ops, bytes int) bool {
	if l == nil {
		return false
	}
	var buffer [4]turn
	for _, t := range l.appendTurns(buffer[:0], uid, ops, bytes) {
		if l.service.totals.Crowded(t.limit, uid) {
			return true
		}
	}
	return false
}

// NoCopyLimit is the CopyLimit of a user without a total of bandwidth.
const NoCopyLimit = math.MaxUint64

// CopyLimit returns how many bytes one COPY of a user may move: what the totals allow in a tenth of a second.
func (l *Limiter) CopyLimit(uid uint32) uint64 {
	most := uint64(NoCopyLimit)
	if l == nil {
		return most
	}
	for _, t := range l.appendTurns(nil, uid, 0, 1) {
		most = min(most, max(t.limit.Rate/10, minBandwidth))
	}
	return most
}

// ChargeCopy is Charge for the bytes that a COPY has read or written. Only the totals limit them.
func (l *Limiter) ChargeCopy(uid uint32, bytes int) Pause {
	if l == nil {
		return Pause{}
	}
	l.Count(uid, 0, bytes)
	return l.complete(Pause{}, uid, l.takeTurns(uid, 0, bytes))
}

// A debtor says whose reply a Pause delays, and for which totals it must wait.
type debtor struct {
	limiter  *Limiter
	uid      uint32
	turns    []turn
	refused  bool // the reply asks the client to repeat the request
	deferred bool // see Limiter.Deferral
}

// complete adds the debtor to p, unless the reply need not wait.
func (l *Limiter) complete(p Pause, uid uint32, turns []turn) Pause {
	if p != (Pause{}) || len(turns) > 0 {
		p.debtor = &debtor{limiter: l, uid: uid, turns: turns}
	}
	return p
}

// NeedsTotals reports whether the reply must wait in AwaitTotals.
func (p Pause) NeedsTotals() bool {
	return p.debtor != nil && (len(p.debtor.turns) > 0 || p.debtor.refused)
}

// AwaitTotals waits until the totals let the reply pass, or ctx ends. It requires NeedsTotals.
func (p Pause) AwaitTotals(ctx context.Context) {
	d := p.debtor
	if d.refused {
		wait.Sleep(ctx, totals.RefusalDelay)
	}
	for d.deferred && wait.Sleep(ctx, totals.RefusalDelay) {
		d.deferred = d.limiter.RefusesRequest(d.uid)
	}
	for _, t := range d.turns {
		d.limiter.service.totals.Await(ctx, t.limit, d.uid, t.units)
	}
}

// Record adds the time for which the reply has waited to the usage of its rule and its user.
func (p Pause) Record(waited time.Duration) {
	if p.debtor == nil {
		return
	}
	rule, user := p.debtor.limiter.accounts(p.debtor.uid)
	rule.paused.Add(uint64(waited.Microseconds()))
	user.paused.Add(uint64(waited.Microseconds()))
}
