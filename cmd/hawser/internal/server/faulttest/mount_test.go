package faulttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

// A mount is an NFS client of one address. It performs one operation at a time, and
// repeats it until it succeeds.
type mount struct {
	w       *workload
	id      int
	addr    netip.Addr
	node    *machine // whose own address it uses; nil for a floating address
	role    string   // such as "reader"; empty for the clients whose stalls a scenario judges
	unmount context.CancelFunc

	version   version
	owner     []byte      // names an NFSv4 client that keeps its name when it restarts; otherwise nil
	callbacks bool        // it has a back channel
	pipelines bool        // it has several WRITEs in flight, and takes a delayed one for doubtful (shared.Identity.MayRepeatWrite)
	wake      wait.Signal // is notified at each step of the scenario; may be nil

	// Only the mount's goroutine uses these.
	rng      *rand.Rand
	nfs      *client.Client
	calls    fileCalls // use nfs
	boots    uint64
	xid      uint32     // of the latest NFSv3 call
	referred netip.Addr // replaces addr after a move of the volume

	mu         sync.Mutex
	state      progress
	conn       net.Conn // the latest one
	connected  time.Time
	unsharedBy netip.Addr // the node that accepted conn, if it had a broken link then
}

// progress says how well a mount works.
type progress struct {
	began     time.Time // of the current operation; zero if there is none
	what      string    // the current operation
	err       error     // of its last attempt
	answered  time.Time // when the last completed operation began
	completed time.Time // when it ended
	stallEnd  time.Time // when the last operation ended that took longer than maxStall
	stall     time.Duration
}

// waiting returns how long the current operation has taken.
func (p progress) waiting() time.Duration {
	if p.began.IsZero() {
		return 0
	}
	return time.Since(p.began)
}

func (p progress) String() string {
	return fmt.Sprintf("%s has taken %v (last error: %v)", p.what, p.waiting(), p.err)
}

func (m *mount) String() string {
	role := fmt.Sprint(m.version, " ", cmp.Or(m.role, "client"))
	if m.node != nil {
		return fmt.Sprintf("the %s of %s's own address", role, m.node)
	}
	return fmt.Sprintf("the %s of %s", role, m.addr)
}

func (m *mount) progress() progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// connection describes the mount's latest connection.
func (m *mount) connection() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conn == nil {
		return "without a connection"
	}
	return fmt.Sprintf("with a connection from %s, made at %.3fs", m.conn.LocalAddr(), m.connected.Sub(m.w.c.began).Seconds())
}

// reconnect makes the mount open a new connection.
func (m *mount) reconnect() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conn != nil {
		_ = m.conn.Close()
	}
}

func (m *mount) update(change func(*progress)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.state)
}

// begin records that an operation begins.
func (m *mount) begin(what string) {
	m.update(func(p *progress) { p.began, p.what, p.err = time.Now(), what, nil })
}

// complete records that the current operation has succeeded.
func (m *mount) complete() {
	m.update(func(p *progress) {
		if took := p.waiting(); took > maxStall {
			p.stallEnd, p.stall = time.Now(), took
		}
		p.answered, p.began, p.completed = p.began, time.Time{}, time.Now()
	})
}

// repeat calls try until it succeeds. It reports false if ctx ends first.
func (m *mount) repeat(ctx context.Context, what string, try func() error) bool {
	m.begin(what)
	if m.role != "" {
		defer m.timeOutRepeatedly()()
	}
	for ctx.Err() == nil {
		err := try()
		if err == nil {
			m.complete()
			return true
		}
		m.update(func(p *progress) { p.err = err })
		wait.Sleep(ctx, 500*time.Millisecond)
	}
	return false
}

// A request is a call of a mount that is connected. The client retransmits it until it gets a reply.
type request func(context.Context) error

// send makes a request. If inDoubt is set, the request may take effect at any later time,
// and once more than its result says. A retransmission is no reason for that.
func (m *mount) send(ctx context.Context, r request) (inDoubt bool, err error) {
	if m.nfs == nil {
		err = m.connect(ctx)
		if err != nil {
			return false, err
		}
	}
	_, before, _ := m.nfs.Stats()
	err = r(ctx)
	_, after, _ := m.nfs.Stats()
	// A request that was repeated in a new session may have executed in the old one too.
	repeated := after != before
	if errors.Is(err, proto.ErrMoved) || m.version != v42 && errors.Is(err, proto.ErrStale) && m.w.moving() {
		to := *m.w.movingTo.Load()
		m.referred = to[m.id%len(to)]
		m.close()
		// Without a session, the referral can be the answer to a retransmission.
		return repeated || m.version != v42, err
	}
	return repeated || err != nil, err
}

// insist repeats a request that changes nothing until it succeeds. It reports false if ctx ends first.
func (m *mount) insist(ctx context.Context, what string, r request) bool {
	return m.repeat(ctx, what, func() error { return errOf(m.send(ctx, r)) })
}

// perform repeats op until it succeeds, and records it in the history. It reports false if ctx ends first.
func (m *mount) perform(ctx context.Context, op operation) bool {
	h, doubted := &m.w.history, false
	return m.repeat(ctx, fmt.Sprintf("%+v", op.input), func() error {
		var call int64
		var output any
		inDoubt, err := m.send(ctx, func(ctx context.Context) (err error) {
			call = h.now()
			output, err = op.send(ctx)
			return err
		})
		if inDoubt && op.changes && !doubted {
			h.record(m.id, call, op.input, lin.Unknown{})
			// One open write stands for all failed attempts, which keeps the search small.
			_, doubted = op.input.(lin.Block)
		}
		if err == nil {
			h.record(m.id, call, op.input, output)
		}
		return err
	})
}

// pause sleeps for d on average.
func (m *mount) pause(ctx context.Context, d time.Duration) { wait.Sleep(ctx, m.about(d)) }

// about returns a whole number of milliseconds that is d on average.
func (m *mount) about(d time.Duration) time.Duration {
	return (d/2 + time.Duration(m.rng.Int64N(int64(d)))).Truncate(time.Millisecond)
}

// server returns the address that the mount uses now.
func (m *mount) server() netip.AddrPort {
	return netip.AddrPortFrom(cmp.Or(m.referred, m.addr), nfsPort)
}

func (m *mount) options() client.Options {
	o := client.Options{V40: m.version == v40, Slots: 2, Dial: m.dial, Owner: m.owner, Verifier: m.boots, Callbacks: m.callbacks}
	o.Linux = client.CentOS7
	if m.callbacks {
		o.Linux = "6.1" // it gets delegations
	}
	if m.pipelines {
		o.Slots, o.NoRetry = burstBlocks, true
	}
	return o
}

// connect makes the mount a client that has just booted.
func (m *mount) connect(ctx context.Context) (err error) {
	m.boots++
	if m.version == v3 {
		m.nfs = client.DialRaw(m.server().String(), m.options())
		m.calls = verifiedCalls{calls3{m.nfs, &m.xid}, m}
		return nil
	}
	m.nfs, err = client.Dial(ctx, m.server().String(), m.options())
	m.calls = verifiedCalls{calls4{m.nfs}, m}
	return err
}

func (m *mount) close() {
	if m.nfs != nil {
		_ = m.nfs.Abort() // never fails
		m.nfs = nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn = nil
}
