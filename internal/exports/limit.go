package exports

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// Limits are rates in one export. Zero is unlimited.
type Limits struct {
	Bandwidth  uint64 // bytes per second, read and written together
	Operations uint64 // requests per second
}

const (
	minBandwidth = 64 << 10
	burst        = 100 * time.Millisecond // the allowance that an idle client or user accumulates
	maxDebt      = time.Hour
	// maxUserDebts limits how many users' debts a node keeps. AUTH_SYS lets a client invent ids.
	maxUserDebts = 1 << 16
)

// A Pause is how long the reply to a request must wait for each kind of limit. Its wait for the
// totals is not known in advance. The zero value does not wait.
type Pause struct {
	Client, User time.Duration
	debtor       *debtor
}

// Max returns a pause that satisfies both p and o. It replaces them.
func (p Pause) Max(o Pause) Pause {
	both := Pause{max(p.Client, o.Client), max(p.User, o.User), cmp.Or(p.debtor, o.debtor)}
	if p.debtor != nil && o.debtor != nil {
		both.debtor.turns = append(p.debtor.turns, o.debtor.turns...)
		both.debtor.refused = p.debtor.refused || o.debtor.refused
		both.debtor.deferred = p.debtor.deferred || o.debtor.deferred
	}
	return both
}

// A Limiter counts the usage of a rule and enforces its limits, for one client address. Requests are
// charged after they run, when their size is known, and the debt delays later ones. It is safe for
// concurrent use; nil is unlimited.
type Limiter struct {
	service *Service
	export  *Export
	rule    *Rule
	options *Options    // of rule
	id      uint64      // see ruleID; only set if the rule has totals
	client  *clientDebt // outlives a change of the exports that keeps the client's limits; nil without them

	ruleAccount atomic.Pointer[account[RuleName]]
	userAccount atomic.Pointer[account[uint32]] // of the latest request
}

// Charge records requests and bytes of a user, whose id is not squashed, and returns how long
// the reply must wait. It does not block.
func (l *Limiter) Charge(uid uint32, ops, bytes int) (p Pause) {
	if l == nil {
		return p
	}
	l.Count(uid, ops, bytes)
	if limits := l.options.Limits; limits != (Limits{}) {
		l.client.mu.Lock()
		p.Client = l.client.charge(limits, ops, bytes)
		l.client.mu.Unlock()
	}
	if limits := l.options.UserLimits; limits != (Limits{}) && l.options.limitsUser(uid) {
		p.User = l.service.users.charge(userKey{l.export.Dir, limits, uid}, ops, bytes)
	}
	return l.complete(p, uid, l.takeTurns(uid, ops, bytes))
}

// Bandwidth returns the lowest of a user's limits in bytes per second, or math.MaxUint64 if there is none.
func (l *Limiter) Bandwidth(uid uint32) uint64 {
	lowest := uint64(math.MaxUint64)
	if l == nil {
		return lowest
	}
	all := []Limits{l.options.Limits, l.options.TotalLimits}
	if l.options.limitsUser(uid) {
		all = append(all, l.options.UserLimits, l.options.TotalUserLimits)
	}
	for _, limits := range all {
		if limits.Bandwidth > 0 {
			lowest = min(lowest, limits.Bandwidth)
		}
	}
	return lowest
}

// Pace charges bytes that the server has read for a user outside a request, and waits until the limits allow
// them or ctx ends. It charges them in small parts, so that the requests under the same limits keep their turns.
func (l *Limiter) Pace(ctx context.Context, uid uint32, bytes int) {
	most := max(l.Bandwidth(uid)/10, minBandwidth)
	for bytes > 0 && ctx.Err() == nil {
		part := int(min(uint64(bytes), most))
		bytes -= part
		began := time.Now()
		p := l.Charge(uid, 0, part)
		wait.Sleep(ctx, max(p.Client, p.User))
		if p.NeedsTotals() {
			p.AwaitTotals(ctx)
		}
		p.Record(time.Since(began))
	}
	l.Count(uid, 0, bytes)
}

// Count adds requests and bytes to the usage of the rule and of a user, without applying any limit.
func (l *Limiter) Count(uid uint32, ops, bytes int) {
	if l == nil {
		return
	}
	rule, user := l.accounts(uid)
	rule.add(ops, bytes)
	user.add(ops, bytes)
}

func (l *Limiter) accounts(uid uint32) (*account[RuleName], *account[uint32]) {
	name := RuleName{l.export.Path, l.rule.Client}
	return l.service.ruleUsage.account(&l.ruleAccount, name), l.service.userUsage.account(&l.userAccount, uid)
}

// limitsUser reports whether the limits for users restrict uid.
func (o *Options) limitsUser(uid uint32) bool {
	return o.LimitedUsers == nil || slices.Contains(o.LimitedUsers, uid)
}

// A debt holds the times at which the charges so far are paid off.
type debt struct{ opsPaid, bytesPaid time.Time }

func (d *debt) charge(l Limits, ops, bytes int) time.Duration {
	now := time.Now()
	return max(0, charge(&d.opsPaid, now, ops, l.Operations), charge(&d.bytesPaid, now, bytes, l.Bandwidth))
}

func charge(paid *time.Time, now time.Time, n int, rate uint64) time.Duration {
	if rate == 0 {
		return 0
	}
	cost := float64(n) * float64(time.Second) / float64(rate)
	owed := time.Duration(min(float64(max(paid.Sub(now), -burst))+cost, float64(maxDebt)))
	*paid = now.Add(owed)
	return owed
}

type clientDebt struct {
	mu sync.Mutex
	debt
}

// A userKey has no address, so a user's requests from all clients share one debt.
type userKey struct {
	dir    Dir
	limits Limits
	uid    uint32
}

// userDebts holds the debts of all users of a node.
type userDebts struct {
	mu    sync.Mutex
	debts map[userKey]debt
}

func (u *userDebts) charge(key userKey, ops, bytes int) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	d, known := u.debts[key]
	if !known && len(u.debts) >= maxUserDebts {
		u.shrink()
	}
	pause := d.charge(key.limits, ops, bytes)
	u.debts[key] = d
	return pause
}

// shrink drops the debts that are paid off, and then others at random until half of the table is free.
func (u *userDebts) shrink() {
	now := time.Now()
	maps.DeleteFunc(u.debts, func(_ userKey, d debt) bool { return d.opsPaid.Before(now) && d.bytesPaid.Before(now) })
	maps.DeleteFunc(u.debts, func(userKey, debt) bool { return len(u.debts) > maxUserDebts/2 })
}
