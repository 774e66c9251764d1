package faulttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
)

// A lockHost is a client machine of the model. It treats its locks as Linux does, which package client does not:
//
//   - It has a client lease in each pool where it has a mount, and renews those in the background.
//   - It gives up a lock whose reclaim fails.
//   - It sends nothing for a user whose Kerberos ticket has expired. The servers see AUTH_SYS throughout.
type lockHost struct {
	oracle  *lockOracle
	name    string
	addr    netip.Addr
	network *memnet.Host
	version version
	home    string // the pool of a volume that it never unmounts

	ticketExpired atomic.Bool

	// These change only while the host is down.
	boots   uint32
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	leases  map[string]*hostLease // by pool

	mu     sync.Mutex
	mounts map[string]string // by volume, the pool in which the host believes it to be
}

func (h *lockHost) String() string { return fmt.Sprintf("the %s host %s", h.version, h.name) }

// boot starts the host, which mounts the main volume in a pool. For each of its client leases, it calls tend at an interval.
func (h *lockHost) boot(mainPool string, every time.Duration, tend func(*hostLease) error) {
	c := h.oracle.c
	h.boots++
	h.ticketExpired.Store(false)
	h.mounts, h.leases = map[string]string{"main": mainPool, homeVolume(h.home): h.home}, map[string]*hostLease{}
	h.ctx, h.cancel = context.WithCancel(c.load.ctx)
	for pool := range c.addresses {
		h.leases[pool] = h.newLease(pool)
	}
	for _, l := range h.leases {
		h.running.Add(1)
		c.load.wg.Go(func() {
			defer h.running.Done()
			defer l.rpc.Abort()
			for ok := true; ok; ok = wait.Sleep(h.ctx, every) {
				if err := l.inTurn(func() error { return tend(l) }); err != nil && h.ctx.Err() == nil {
					h.oracle.violate("%s cannot keep its state at %s: %v", h, l.server, err)
				}
			}
		})
	}
}

// powerOff ends the host without a word to the servers.
func (h *lockHost) powerOff() {
	h.cancel()
	h.running.Wait()
}

func (h *lockHost) leaseOf(volume string) *hostLease {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.leases[h.mounts[volume]]
}

func (h *lockHost) mount(volume, pool string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mounts[volume] = pool
}

// inVolume makes requests in a volume.
func (h *lockHost) inVolume(volume string, requests func(*hostLease) error) error {
	l := h.leaseOf(volume)
	return l.inTurn(func() error { return l.do(func() error { return requests(l) }) })
}

// A hostLease is what a host has in one pool. Its fields belong to whoever has the turn.
type hostLease struct {
	host   *lockHost
	pool   string
	server netip.AddrPort
	turn   chan struct{} // a mutex would stop virtual time
	rpc    *client.Client
	xid    uint32

	id         uint64 // the client id, or 0
	sessionSeq uint32 // of the next CREATE_SESSION
	session    []byte // nil in NFSv4.0
	seq        uint32 // of the session's only slot
	flags      uint32 // of the latest SEQUENCE
	reclaimed  bool   // nothing is left to reclaim, and the server knows that

	announced bool   // an NFSv3 host has told the server of its boot
	notice    uint64 // the last recovery of which an NFSv3 host has been told
}

func (h *lockHost) newLease(pool string) *hostLease {
	c := h.oracle.c
	l := &hostLease{host: h, pool: pool, server: netip.AddrPortFrom(c.addresses[pool][0], nfsPort), turn: make(chan struct{}, 1)}
	l.xid, l.notice = h.boots<<20, l.latestNotice()
	var port uint16 // any
	if h.version != v42 {
		port = firstFixedPort + uint16(l.server.Addr().As4()[3])
	}
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return h.network.DialFrom(ctx, port, addr) }
	options := client.Options{V40: h.version == v40, Owner: []byte(h.name), Verifier: uint64(h.boots), Dial: dial}
	l.rpc = client.DialRaw(l.server.String(), options)
	return l
}

func (l *hostLease) inTurn(work func() error) error {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
		return work()
	case <-l.host.ctx.Done():
		return l.host.ctx.Err()
	}
}

// insist repeats a call on a new connection until it gets a reply.
func (l *hostLease) insist(call func(context.Context) (answered bool)) error {
	for {
		ctx, cancel := context.WithTimeout(l.host.ctx, 2*time.Second)
		answered := call(ctx)
		cancel()
		if answered {
			return nil
		}
		l.rpc.Drop(0)
		if !wait.Sleep(l.host.ctx, 250*time.Millisecond) {
			return l.host.ctx.Err()
		}
	}
}

// locks returns the locks that the host uses through this pool.
func (l *hostLease) locks() []*modelLock {
	return l.host.oracle.held(func(k *modelLock) bool { return k.host == l.host && l.host.leaseOf(k.volume) == l })
}

// keep does what a kernel does in the background.
func (l *hostLease) keep() error {
	h := l.host
	switch {
	case h.version == v3:
		return l.keep3()
	case l.pool != h.home && h.leaseOf("main") != l:
		return l.unmount()
	}
	return l.do(l.renew)
}

// renewIfMounted renews the client lease, if the host has one in the pool.
func (l *hostLease) renewIfMounted() error {
	if l.id == 0 {
		return nil
	}
	return l.do(l.renew)
}

// noteLoss records that the server has dropped the host's locks in the pool.
func (l *hostLease) noteLoss() {
	for _, k := range l.locks() {
		k.progress = unopened
		l.host.oracle.mustReclaim(k)
	}
	l.reclaimed = false
}

// reclaim reclaims the locks that the server has dropped, and gives up those for which that fails.
func (l *hostLease) reclaim() error {
	for _, k := range slices.DeleteFunc(l.locks(), func(k *modelLock) bool { return k.progress == locked }) {
		err := errTicketExpired
		if k.hasTicket() {
			err = l.lock(k, true)
		}
		if isSessionLost(err) || isClientIDLost(err) || l.host.ctx.Err() != nil {
			return err
		}
		if err != nil {
			l.host.oracle.giveUp(k, err)
		}
	}
	return nil
}

var errTicketExpired = errors.New("the user's ticket has expired")

func (l *hostLease) lock(k *modelLock, reclaim bool) error {
	if l.host.version == v3 {
		return l.lock3(k, reclaim)
	}
	return l.lock4(k, reclaim)
}

func (l *hostLease) unlock(k *modelLock) error {
	if l.host.version == v3 {
		return l.callNLM(nlmUnlock, k, false)
	}
	return errors.Join(l.unlock4(k), l.close4(k))
}
