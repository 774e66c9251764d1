package nfs4

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// TestOutageExpiresNoClient takes the serving lease from a running front-end for longer than a client's lease and its
// courtesy time. The client must have a new lease afterwards, which brief outages do not extend.
func TestOutageExpiresNoClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var down atomic.Bool
		r := newRig(t, func(c *Config) { c.Valid = func() bool { return !down.Load() } })
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { r.p.Run(ctx) })
		pass := func(d time.Duration) {
			for range d / time.Second {
				r.advance(time.Second)
				time.Sleep(time.Second)
			}
		}
		s := r.newSession("patient")
		time.Sleep(tick / 2) // no change below coincides with a check
		down.Store(true)
		pass(2 * r.p.cfg.Courtesy)
		down.Store(false)
		pass(r.p.cfg.Lease / 2)
		if r.p.ExpireClient(ctx, s.clientID) || r.p.state.Client(s.clientID) == nil {
			t.Fatal("the outage has ended the client's lease")
		}
		for range 5 {
			down.Store(true)
			pass(time.Second)
			down.Store(false)
			pass(time.Second)
		}
		if !r.p.ExpireClient(ctx, s.clientID) {
			t.Error("the client does not expire after the outage")
		}
	})
}

// TestCutOffExpiresNoClient makes the address unusable just before a lease ends, and for longer than the
// courtesy time. The client must expire only a whole lease after that.
func TestCutOffExpiresNoClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cutOff := false
		r := newRig(t, func(c *Config) { c.CutOff = func() bool { return cutOff } })
		s, w := r.newSession("patient"), newOutageWatch(r.p)
		for i, d := range []time.Duration{r.p.cfg.Lease - time.Second, 2 * r.p.cfg.Courtesy, r.p.cfg.Lease} {
			cutOff = i == 1
			for range d / time.Second {
				r.advance(time.Second)
				w.check()
				if r.p.ExpireClient(t.Context(), s.clientID) {
					t.Fatalf("the client has expired in phase %d", i)
				}
			}
		}
		r.advance(time.Second)
		if !r.p.ExpireClient(t.Context(), s.clientID) {
			t.Error("the client does not expire after the outage")
		}
	})
}

// TestFreezeExpiresNoClient lets two leases pass between two checks, as in a stopped process. The client must keep its lease.
func TestFreezeExpiresNoClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		s, w := r.newSession("patient"), newOutageWatch(r.p)
		r.advance(2 * r.p.cfg.Lease)
		time.Sleep(2 * r.p.cfg.Lease)
		w.check()
		if r.p.ExpireClient(t.Context(), s.clientID) {
			t.Error("the freeze has ended the client's lease")
		}
	})
}

// TestUnwokenClientKeepsLease takes an identity over. One client renews its lease once and falls silent, as Linux does
// while a request waits on a dead connection. It must keep its lease until its keepalive has had time, unlike a new client.
func TestUnwokenClientKeepsLease(t *testing.T) {
	for lease, kept := range map[time.Duration]time.Duration{10 * time.Second: 90 * time.Second, 5 * time.Minute: 330 * time.Second} {
		w := newWorld(t)
		unwoken := w.r.newSession("unwoken")
		w.fnc.die()
		r := newRig(t, func(c *Config) {
			w.join(c)
			c.Reconnect, c.Lease = kept, lease
		})
		newcomer := r.newSession("newcomer")
		r.advance(3 * time.Second)
		r.p.state.Client(unwoken.clientID).Renew(r.p.cfg.Now())
		r.advance(kept - 4*time.Second)
		if r.p.ExpireClient(t.Context(), unwoken.clientID) || !r.p.ExpireClient(t.Context(), newcomer.clientID) {
			t.Errorf("with a lease of %v, the wrong client has expired", lease)
		}
		r.advance(time.Second)
		if !r.p.ExpireClient(t.Context(), unwoken.clientID) {
			t.Errorf("with a lease of %v, the silent client has not expired after %v", lease, kept)
		}
	}
}
