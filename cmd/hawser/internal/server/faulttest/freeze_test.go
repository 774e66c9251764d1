package faulttest

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestFrozen freezes one node, and thaws it at once, at about the time when it is replaced,
// or long after that.
func TestFrozen(t *testing.T) {
	onEachRole(t, "brief", func(c *testCluster, m *machine) {
		for _, d := range []time.Duration{100 * time.Millisecond, time.Second, 2 * time.Second} {
			m.freeze()
			c.run(d)
			m.thaw()
			c.run(2 * time.Second)
		}
		c.observe(time.Second)
	})
	onEachRole(t, "long", func(c *testCluster, m *machine) {
		replica, err := m.node.Member().Replica(mainVolume)
		c.must(err)
		led := replica.Group.IsLeader()
		m.freeze()
		c.observe(2 * time.Second)
		if led && !replica.Group.IsLeader() {
			c.fail("%s has stepped down although it is frozen: Raft's messages no longer match raftTimeouts", m)
		}
		m.thaw()
		c.observe(2 * time.Second)
	})
}

// TestFrozenDuringSnapshot freezes the volume's leader when it has sent a part of a Raft snapshot.
// The receiver's vote is needed, so it must give up the transfer.
func TestFrozenDuringSnapshot(t *testing.T) {
	single(t, func(c *testCluster) {
		c.options.secure, c.options.logLimit = false, false // it reads the messages, and needs short logs
		c.form(3)
		leader := c.leader(mainVolume)
		late := c.pick(c.except(leader))
		late.kill()
		c.enlargeMetadata(leader)
		c.run(25 * time.Second) // the others compact their logs
		sending := make(chan struct{})
		signal := sync.OnceFunc(func() { close(sending) })
		var transfer netip.AddrPort // the sender's end
		c.lan.LoseMessages(func(m memnet.Message) bool {
			if bytes.Contains(m.Data, []byte("SnapshotVersion")) {
				transfer = m.Dialer
			} else if m.Dialer == transfer && len(m.Data) >= 128<<10 {
				signal()
			}
			return false
		})
		late.start()
		select {
		case <-sending:
		case <-time.After(patience):
			c.fail("%s sends no large snapshot", leader)
		}
		leader.freeze()
		c.lan.LoseMessages(nil)
		c.observe(2 * time.Second)
	})
}

// enlargeMetadata stores small files through a node, until a snapshot exceeds a connection's buffer.
func (c *testCluster) enlargeMetadata(through *machine) {
	addr := netip.AddrPortFrom(through.addr, nfsPort).String()
	nfs, err := client.Dial(c.ctx(), addr, client.Options{Slots: 2, Dial: c.clients.Dial})
	c.must(err)
	defer nfs.Abort()
	data := make([]byte, 16<<10) // the most that is stored with the metadata
	for i := range 128 {
		for j := range data {
			data[j] = byte(c.rng.Uint32()) // so that it cannot be compressed
		}
		file, err := nfs.CreateFile(c.ctx(), c.load.dir, fmt.Sprint("filler", i), 0o666)
		c.must(err)
		_, err = file.Write(c.ctx(), 0, data, proto.FileSync)
		c.must(err)
	}
}

// freeze stops the node's process, as SIGSTOP does. Its kernel still accepts connections and
// buffers data, and its floating addresses expire. At the thaw it finds old messages, and a
// leader still believes that it leads.
//
// A bubble cannot stop goroutines. Instead, the node is cut off from all input, its output is
// held back until the thaw, and each Raft group stops at its first timeout. The other timers
// still fire, and the disks still work. So a request that was in progress may time out during
// the freeze instead of racing with its timer at the thaw, and no goroutine stops between two
// arbitrary instructions, such as the check of a lease and a read.
func (m *machine) freeze() {
	m.c.note("freeze %s", m)
	m.freezer.engage()
	m.host.Freeze()
	m.c.load.timeOutAfterCrash(m)
}

// thaw lets a frozen node continue. It serves its connections before Raft notices its timeouts,
// which is the more dangerous order.
func (m *machine) thaw() {
	if !m.frozen() {
		return
	}
	m.c.note("thaw %s", m)
	m.host.Thaw()
	m.c.runUpTo(20 * time.Millisecond)
	m.freezer.release()
	m.started = time.Now() // it has missed the connections that were made meanwhile
}

func (m *machine) frozen() bool { return m.node != nil && m.freezer.engaged() }

// A freezer holds goroutines while it is engaged. The zero value is released.
type freezer struct{ released atomic.Pointer[chan struct{}] }

func (f *freezer) engage() { f.released.CompareAndSwap(nil, new(make(chan struct{}))) }

func (f *freezer) engaged() bool { return f.released.Load() != nil }

func (f *freezer) release() {
	if released := f.released.Swap(nil); released != nil {
		close(*released)
	}
}

// pass returns once the freezer is released.
func (f *freezer) pass() {
	if released := f.released.Load(); released != nil {
		<-*released
	}
}

// raftTimeouts are the messages that the main goroutine of hashicorp/raft logs before a leader
// steps down and before a follower campaigns. It holds no mutex then, so it can be stopped there.
var raftTimeouts = []string{"raft: failed to contact", "raft: heartbeat timeout reached"}

// stopAtTimeout holds a goroutine that logs one of raftTimeouts.
func (f *freezer) stopAtTimeout(message string) {
	for _, prefix := range raftTimeouts {
		if strings.HasPrefix(message, prefix) {
			f.pass()
		}
	}
}

// A hookedHandler lets a test delay a goroutine at the place where it logs a message.
type hookedHandler struct {
	next   slog.Handler
	active func() bool // hook wants debug messages too
	hook   func(message string)
}

func (h hookedHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.active() || h.next.Enabled(ctx, level)
}

func (h hookedHandler) Handle(ctx context.Context, r slog.Record) error {
	h.hook(r.Message)
	if !h.next.Enabled(ctx, r.Level) {
		return nil
	}
	return h.next.Handle(ctx, r)
}

func (h hookedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return hookedHandler{h.next.WithAttrs(attrs), h.active, h.hook}
}

func (h hookedHandler) WithGroup(name string) slog.Handler {
	return hookedHandler{h.next.WithGroup(name), h.active, h.hook}
}
