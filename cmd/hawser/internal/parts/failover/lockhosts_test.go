package failover

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd"
)

// A hostNode is a graceNode with a hostMonitor, whose notices are only noted. The hosts 0, 1 and 2
// are listed, and know of as many grace periods as their number says.
type hostNode struct {
	*graceNode
	monitor hostMonitor
	answer  func() // runs while a host receives a notice
	putMu   sync.Mutex
}

// newHostNode starts a front-end during the second grace period, and may end that.
func newHostNode(t *testing.T, ended bool) *hostNode {
	n := &hostNode{graceNode: newGraceNode(t), answer: func() {}}
	for number, knows := range []uint64{0, n.first, n.second} {
		n.do(&registry.UpdateGrace{Host: lockHost(number), Knows: knows})
	}
	n.start(time.Minute)
	if ended {
		n.do(&registry.UpdateGrace{Pool: "a", End: n.second})
		n.front.grace.open.Store(false)
	}
	n.front.own.Store(&servedIdentity{id: registry.Identity{ID: ourIdentity}})
	n.monitor = hostMonitor{FrontEnd: n.front, member: n, notify: n.notify}
	return n
}

func lockHost(number int) registry.LockHost {
	server, client := netip.AddrFrom4([4]byte{192, 0, 2, 1}), netip.AddrFrom4([4]byte{198, 51, 100, byte(number)})
	return registry.LockHost{Identity: ourIdentity, Server: server, Client: client}
}

func (n *hostNode) PutLockHost(ctx context.Context, h registry.LockHost, index uint64) error {
	if err := n.failure("PutLockHost"); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	n.putMu.Lock()
	defer n.putMu.Unlock()
	n.do(&registry.UpdateGrace{Host: h, Knows: index})
	return nil
}

func (n *hostNode) notify(_ context.Context, server, client netip.Addr, recovery uint64) error {
	n.note(fmt.Sprint(server, client, recovery))
	n.answer()
	return n.failure("Notify")
}

// wantNotices compares the times at which a host was told of the second grace period.
func (n *hostNode) wantNotices(number int, times ...time.Duration) {
	n.Helper()
	h := lockHost(number)
	n.want(fmt.Sprint(h.Server, h.Client, n.second), times...)
}

func (n *hostNode) wantKnows(number int, want uint64) {
	n.Helper()
	if got, _ := n.view().LockHost(lockHost(number)); got != want {
		n.Errorf("host %d knows of the grace period %d, want %d", number, got, want)
	}
}

// asks lets a host ask for a lock, and compares whether it has missed a grace period.
func (n *hostNode) asks(number int, want bool) {
	n.Helper()
	missed, err := n.monitor.monitorHost(n.Context(), lockHost(number))
	if missed != want || err != nil {
		n.Errorf("host %d: got %t, %v; want %t", number, missed, err, want)
	}
}

// TestHostsAskForLocks lets hosts ask for locks during a grace period. Only a host that has missed an earlier one may be
// reported, and asking must not make up for that. A new host must be listed as up to date, or get an error.
// Only the host whose notice has yet to be recorded may be remembered as reclaiming.
func TestHostsAskForLocks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const newHost = 3
		n := newHostNode(t, false)
		defer n.front.cancel()
		for _, n.failing = range []string{"Registry", "PutLockHost"} {
			if _, err := n.monitor.monitorHost(t.Context(), lockHost(newHost)); err == nil {
				t.Errorf("a host may lock although %s fails", n.failing)
			}
		}
		n.failing = ""
		for number, knows := range []uint64{0, n.first, n.second, n.second} {
			n.asks(number, number == 0)
			n.wantKnows(number, knows)
			if _, reclaiming := n.front.grace.reclaiming.Load(lockHost(number)); reclaiming != (number == 1) {
				t.Errorf("host %d is remembered as reclaiming: %t", number, reclaiming)
			}
		}
	})
}

// TestHostsAreToldDuringGrace lets one step of a notice fail for a while. The host that has yet to be told must be called
// until it answers, and the notice must be recorded. Neither a host that knows already nor one that has missed a grace
// period may be called.
func TestHostsAreToldDuringGrace(t *testing.T) {
	repaired := outage.Truncate(graceEvery) + graceEvery
	var eachStep []time.Duration
	for at := time.Duration(0); at <= repaired; at += graceEvery {
		eachStep = append(eachStep, at)
	}
	for call, notices := range map[string][]time.Duration{"none": {0}, "Registry": {repaired}, "Notify": eachStep, "PutLockHost": {0}} {
		bubble.Run(t, call, func(t *testing.T) {
			n := newHostNode(t, false)
			n.failing = call
			n.monitor.notifyHosts(n.front.ctx)
			n.wantNotices(0)
			n.wantNotices(1, notices...)
			n.wantNotices(2)
			n.wantKnows(1, n.second)
		})
	}
}

// TestHoldersMustReclaim gives two hosts dropped locks. Each must be called once. The host that has missed a grace period
// must stay so, and the other must count as told only after its first reclaim.
func TestHoldersMustReclaim(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newHostNode(t, false)
		n.front.grace.holders.Store(lockHost(0), nil)
		n.front.grace.holders.Store(registry.LockHost{Client: lockHost(1).Client}, nil)
		n.front.wg.Go(func() { n.monitor.notifyHosts(n.front.ctx) })
		time.Sleep(outage)
		n.wantKnows(1, n.first)
		n.asks(0, true)
		n.asks(1, false)
		n.front.wg.Wait()
		n.wantNotices(0, 0)
		n.wantNotices(1, 0)
		n.wantKnows(0, 0)
		n.wantKnows(1, n.second)
	})
}

// TestHostIsToldByItsServer checks that a front-end calls a host only once it serves the identity that the host has mounted.
// The notice must be recorded even if the grace period ends during the call.
func TestHostIsToldByItsServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newHostNode(t, false)
		defer n.front.cancel()
		own := n.front.own.Swap(nil)
		time.AfterFunc(graceEvery/2, func() { n.front.own.Store(own) })
		ctx, endGrace := context.WithCancel(n.front.ctx)
		defer endGrace()
		n.answer = endGrace
		n.monitor.notifyHosts(ctx)
		n.wantNotices(1, graceEvery)
		n.wantKnows(1, n.second)
	})
}

// TestReturnedHostsAreTold lets hosts that have missed a grace period ask for locks. Each request must cause one call, unless
// another front-end has told the host meanwhile. Only a call that succeeds may be recorded and logged.
func TestReturnedHostsAreTold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newHostNode(t, true)
		n.failing = "Notify"
		n.asks(0, true)
		n.asks(1, true)
		n.do(&registry.UpdateGrace{Host: lockHost(1), Knows: n.second})
		n.do(&registry.UpdateGrace{Host: lockHost(3), Knows: n.first})
		n.front.wg.Go(n.monitor.notifyReturnedHosts)
		for _, number := range []int{3, 0} {
			time.Sleep(outage)
			n.wantKnows(0, 0)
			n.asks(number, true)
		}
		n.front.wg.Wait()
		n.wantNotices(0, graceEvery, 2*outage)
		n.wantNotices(1)
		n.wantNotices(3, outage)
		n.asks(0, false)
		for number, times := range []int{1, 0, 0, 1} {
			n.wantLogged(lockHost(number).Client.String(), times)
		}
	})
}

// TestReturnedHostWithoutRegistry closes the registry after a host has returned. The front-end must call nobody.
func TestReturnedHostWithoutRegistry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newHostNode(t, true)
		defer n.front.cancel()
		n.asks(0, true)
		n.failing = "Registry"
		n.monitor.notifyReturnedHosts()
		n.wantNotices(0)
	})
}

// TestNoticesAreBounded calls one host more than maxNotices, and each call fails after a second. Only the last may wait.
func TestNoticesAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newHostNode(t, false)
		defer n.front.cancel()
		n.failing, n.answer = "Notify", func() { time.Sleep(time.Second) }
		notify := func(h registry.LockHost) error { return n.monitor.notifyHost(t.Context(), h) }
		told := forEachHost(slices.Repeat([]registry.LockHost{lockHost(1)}, maxNotices+1), notify)
		n.wantNotices(1, append(make([]time.Duration, maxNotices), time.Second)...)
		if len(told) > 0 {
			t.Errorf("%d hosts count as told", len(told))
		}
	})
}

// TestChoiceOfNotifier checks that a front-end takes the Notifier of its Config, and nfsd.NotifyRestart if that has none.
// It calls neither.
func TestChoiceOfNotifier(t *testing.T) {
	same := func(a, b Notifier) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }
	var f FrontEnd
	if !same(f.hosts().notify, nfsd.NotifyRestart) {
		t.Error("the default is not nfsd.NotifyRestart")
	}
	f.cfg.Notify = new(hostNode).notify
	if !same(f.hosts().notify, f.cfg.Notify) {
		t.Error("the configured Notifier is ignored")
	}
}
