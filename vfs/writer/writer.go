package writer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Group is the Raft group that executes the commands.
type Group interface {
	// Propose commits cmd and returns its index and result. ENOSPC and fsm.LevelError mean that
	// the call sent nothing. After another error, the outcome is unknown. It retains cmd.
	Propose(ctx context.Context, cmd []byte) (index uint64, result []byte, err error)
}

// Config configures a Writer.
type Config struct {
	Group  Group
	Node   cluster.NodeID
	Nonce  func() uint64 // returns a new random number
	Now    func() cluster.Time
	Logger *slog.Logger
	// Base ends when the front-end stops. Until then, a command in flight is retried until its
	// outcome is known.
	Base context.Context
	// Lanes is how many commands may be in flight. The default is fsm.MaxLanes.
	Lanes int
}

// A Writer keeps one session open, and opens a new one when it is fenced.
type Writer struct {
	cfg Config

	mu      sync.Mutex // guards session; opening is a mutex whose wait can be cancelled
	session *Session
	opening chan struct{}
}

// New returns a writer without a session.
func New(cfg Config) *Writer {
	if cfg.Lanes <= 0 || cfg.Lanes > fsm.MaxLanes {
		cfg.Lanes = fsm.MaxLanes
	}
	return &Writer{cfg: cfg, opening: make(chan struct{}, 1)}
}

// Current returns the current session, or nil if there is none or it is known to be fenced.
func (w *Writer) Current() *Session {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.session; s != nil && !s.Fenced() {
		return s
	}
	return nil
}

// Session returns the current session, and opens one if there is none or the last one is fenced.
// Opening a session fences all earlier ones of this node.
func (w *Writer) Session(ctx context.Context) (*Session, error) {
	if s := w.Current(); s != nil {
		return s, nil
	}
	select {
	case w.opening <- struct{}{}:
		defer func() { <-w.opening }()
	case <-ctx.Done():
		return nil, fmt.Errorf("writer: no session yet: %w", cluster.EAGAIN)
	}
	if s := w.Current(); s != nil {
		return s, nil
	}
	// All attempts use one nonce, so that a retry does not open a second session.
	open := &fsm.OpenWriter{Node: w.cfg.Node, Nonce: w.cfg.Nonce()}
	cmd := fsm.AppendCommand(nil, fsm.Envelope{Time: w.cfg.Now()}, open)
	index, result, err := w.cfg.propose(ioqueue.Anyone, cmd)
	if err != nil {
		return nil, err
	}
	body, err := fsm.SplitResult(result)
	if err != nil {
		return nil, fmt.Errorf("writer: opening a session for node %s: %w", w.cfg.Node, err)
	}
	id, err := fsm.DecodeOpenWriter(body)
	if err != nil {
		return nil, fmt.Errorf("writer: opening a session for node %s: %w", w.cfg.Node, err)
	}
	s := newSession(&w.cfg, id)
	s.opened = index
	w.mu.Lock()
	w.session = s
	w.mu.Unlock()
	// A failover meanwhile has not fenced this session, so a request that it canceled
	// must not continue.
	if ctx.Err() != nil {
		return nil, fmt.Errorf("writer: canceled while opening a session: %w", cluster.EAGAIN)
	}
	return s, nil
}

// propose proposes the same bytes until the outcome is known. If isRefusal is true of the error,
// the command was never sent.
func (c *Config) propose(u ioqueue.User, cmd []byte) (uint64, []byte, error) {
	ctx := ioqueue.WithUser(c.Base, u)
	backoff := wait.Backoff{First: 10 * time.Millisecond, Max: time.Second}
	for first := true; ; first = false {
		index, result, err := c.Group.Propose(ctx, cmd)
		if err == nil {
			return index, result, nil
		}
		if first && isRefusal(err) {
			return 0, nil, err // a later refusal says nothing about the attempts before it
		}
		if c.Base.Err() != nil {
			return 0, nil, fmt.Errorf("writer: stopping: %w", cluster.EAGAIN)
		}
		c.Logger.Debug("retrying metadata command", "err", err)
		backoff.Sleep(c.Base)
	}
}

func isRefusal(err error) bool {
	return errors.Is(err, cluster.ENOSPC) || errors.As(err, new(fsm.LevelError))
}
