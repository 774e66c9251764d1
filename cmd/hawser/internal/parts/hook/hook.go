// Package hook runs the site's programs. An [Announcer] runs the health hook. A [Runner] runs the takeover
// hook, which routes a floating address to this node, for networks in which ARP cannot move it.
//
// A node cannot fence the hook of the previous holder: that node may be frozen, or its request
// may still be queued in a cloud's API. So the holder keeps repeating its own hook. A wrong
// route only stalls clients, because the previous holder sends no replies.
//
// # Invariants
//
// A node starts the takeover hook only while it has the address's current epoch and its serving lease, as
// Takeover.Held reports, and kills it on losing either (Runner.Run, Runner.runOnce).
package hook

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	pollHeld   = 50 * time.Millisecond
	firstRetry = time.Second
	maxRetry   = 30 * time.Second
)

var errNotHeld = errors.New("this node no longer holds the address")

// Config configures a Runner.
type Config struct {
	Program  string // an absolute path; empty: no hook
	Timeout  time.Duration
	Interval time.Duration // between successful runs
	Node     cluster.NodeID
	Logger   *slog.Logger
}

// A Takeover is one assignment of an address to this node.
type Takeover struct {
	Address netip.Prefix
	Epoch   uint32
	// Held reports whether this node has the address and its serving lease.
	Held func() bool
	// Routed is called after the first successful run.
	Routed func()
}

// A State is the outcome of the hook for an address that this node holds.
type State struct {
	Address netip.Prefix
	Routed  bool   // a run has succeeded since the takeover
	Failure string // error of the last run; empty if it succeeded
}

// A Runner runs a node's hook. It is safe for concurrent use.
type Runner struct {
	cfg     Config
	execute func(ctx context.Context, program string, args, env []string) result
	program programCheck

	mu                sync.Mutex
	states            []*State
	succeeded, failed uint64
}

// New returns a Runner.
func New(cfg Config) *Runner {
	return &Runner{cfg: cfg, execute: execute, program: programCheck{find: exec.LookPath}}
}

// Run runs the hook for t, one run at a time and only while t.Held, until ctx ends.
func (r *Runner) Run(ctx context.Context, t Takeover) {
	if r.cfg.Program == "" {
		return
	}
	state := &State{Address: t.Address}
	defer r.track(state)()
	retry := wait.Backoff{First: firstRetry, Max: maxRetry}
	for pause := time.Duration(0); wait.Sleep(ctx, pause); {
		if pause = pollHeld; !t.Held() {
			continue
		}
		res := r.runOnce(ctx, t)
		if ctx.Err() != nil {
			return
		}
		if !errors.Is(res.err, errNotHeld) {
			before := r.record(state, res)
			r.log(t, before, res)
			switch {
			case res.err != nil:
				pause = retry.Next()
			case before.Routed:
				pause = r.cfg.Interval
				retry.Reset()
			default:
				t.Routed()
				// By then, a run that the previous holder started has used up its time.
				pause = min(r.cfg.Timeout, r.cfg.Interval)
				retry.Reset()
			}
		}
		if res.lingering != nil {
			select {
			case <-res.lingering:
			case <-ctx.Done():
			}
		}
	}
}

func (r *Runner) runOnce(ctx context.Context, t Takeover) result {
	ctx, stop := context.WithTimeoutCause(ctx, r.cfg.Timeout, fmt.Errorf("timed out after %v (addresses.hook_timeout)", r.cfg.Timeout))
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for wait.Sleep(ctx, pollHeld) && t.Held() {
		}
		cancel(errNotHeld)
	}()
	addr, node := t.Address.Addr().String(), string(r.cfg.Node)
	return r.execute(ctx, r.cfg.Program, []string{addr, node}, []string{
		"HAWSER_HOOK_ADDRESS=" + addr, "HAWSER_HOOK_NODE=" + node,
		fmt.Sprint("HAWSER_HOOK_PREFIX_LENGTH=", t.Address.Bits()), fmt.Sprint("HAWSER_HOOK_EPOCH=", t.Epoch),
	})
}

func (r *Runner) track(s *State) (untrack func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The run of an earlier epoch may still be ending.
	r.states = append(slices.DeleteFunc(r.states, func(old *State) bool { return old.Address == s.Address }), s)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.states = slices.DeleteFunc(r.states, func(other *State) bool { return other == s })
	}
}

func (r *Runner) record(s *State, res result) (before State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before = *s
	if res.err == nil {
		s.Routed, s.Failure = true, ""
		r.succeeded++
	} else {
		s.Failure = res.err.Error()
		r.failed++
	}
	return before
}

// log emits an event for each change of state. The program's output can contain secrets,
// so it goes only to this node's log.
func (r *Runner) log(t Takeover, before State, res result) {
	log := r.cfg.Logger
	switch {
	case res.err != nil:
		if before.Failure == "" {
			log.Error("takeover hook is failing", event.Failover.Attr(), "addr", t.Address, "epoch", t.Epoch, "err", res.err)
		}
		log.Warn("takeover hook failed; will retry", "addr", t.Address, "err", res.err, "output", res.output)
	case !before.Routed || before.Failure != "":
		log.Info("takeover hook succeeded", event.Failover.Attr(), "addr", t.Address, "epoch", t.Epoch)
	}
}

// States returns the state of each address that this node holds.
func (r *Runner) States() (list []State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.states {
		list = append(list, *s)
	}
	return list
}

// Runs counts the finished runs.
func (r *Runner) Runs() (succeeded, failed uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.succeeded, r.failed
}

// Problems returns the hook's problems for the node's status. A missing program is reported even while
// the node holds no address, so that it is noticed before a failover.
func (r *Runner) Problems() (list problem.List) {
	if r.cfg.Program == "" {
		return nil
	}
	if err := r.program.check(r.cfg.Program); errors.Is(err, wait.ErrHung) {
		list.Add(problem.HookFailing, "", "addresses.hook cannot run: %v", err)
	} else if err != nil {
		list.Add(problem.HookFailing, "", "addresses.hook cannot run: %v; give the path of an executable file, without arguments", err)
	}
	for _, s := range r.States() {
		if s.Failure != "" {
			list.Add(problem.HookFailing, s.Address.String(), "the takeover hook for %s failed and is being retried: %s; its output is in the log of node %s", s.Address.Addr(), s.Failure, r.cfg.Node)
		} else if !s.Routed {
			list.Add(problem.HookFailing, s.Address.String(), "the takeover hook for %s has not finished yet", s.Address.Addr())
		}
	}
	return list
}
