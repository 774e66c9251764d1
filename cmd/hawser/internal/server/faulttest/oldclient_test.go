package faulttest

import (
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A sealedSite is an idle cluster with the sealed file /main/set/0, and a floating address on each node.
type sealedSite struct{ *trainingSite }

func newSealedSite(c *testCluster) sealedSite {
	s := sealedSite{newTrainingSite(c, 64<<20)}
	for i := range c.machines {
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(101 + i)})
		c.must(s.admin().AddAddress(c.ctx(), api.AddressRequest{Address: addr.String() + "/24"}))
		c.floating = append(c.floating, addr)
	}
	c.spreadAddresses()
	s.fill(api.Class{Path: "/main/set"}, 0o755, 1)
	s.seal("/main/set")
	c.run(2 * time.Second) // each node gets its lease on the tree
	return s
}

// mount returns a client of the first floating address that claims to be a release of Linux.
// Like an idle Linux client, it always uses its first slot.
func (s sealedSite) mount(linux string) *client.Client {
	addr := netip.AddrPortFrom(s.floating[0], nfsPort).String()
	nfs, err := client.Dial(s.ctx(), addr, client.Options{Linux: linux, Slots: 1, Callbacks: true, Dial: s.clients.Dial})
	s.must(err)
	s.t.Cleanup(func() { _ = nfs.Abort() }) // it never fails
	return nfs
}

func (s sealedSite) open(nfs *client.Client, dir, name string, access uint32) *client.File {
	fh, err := nfs.Walk(s.ctx(), dir)
	s.must(err)
	f, _, err := nfs.Open(s.ctx(), fh, name, &client.OpenHow{Access: access})
	s.must(err)
	return f
}

// moveAddress hands the first floating address to another node.
func (s sealedSite) moveAddress() {
	to := s.except(s.holder(s.floating[0]))[0]
	s.retry("address move", func() error {
		return s.admin().MoveAddress(s.ctx(), api.AddressRequest{Address: s.floating[0].String(), Node: string(to.name)})
	})
}

// unseal unseals the tree and returns how long that took. It calls work meanwhile.
func (s sealedSite) unseal(work func()) time.Duration {
	began := time.Now()
	s.must(errOf(s.admin().Unseal(s.ctx(), api.UnsealRequest{Path: "/main/set", Confirmed: true})))
	s.await(func() string {
		work()
		if d, err := s.admin().Dataset(s.ctx(), "/main/set"); err != nil || d.State != api.DatasetWritable {
			return fmt.Sprintf("the tree is %+v, %v", d, err)
		}
		return ""
	})
	return time.Since(began)
}

// TestCentOS7 has a client of that system read a sealed file and hold a lock, for which another waits. The holder must keep
// the lock through a handoff, an unseal and a crash. The waiter must not be told of it before it is free.
func TestCentOS7(t *testing.T) {
	scenario(t, "locks", testtier.Seed(t), func(c *testCluster) {
		s := newSealedSite(c)
		holder, waiter := s.mount(client.CentOS7), s.mount(client.CentOS7)
		s.open(holder, "main/set", "0", proto.ShareAccessRead|proto.ShareAccessWantReadDeleg)
		held := c.lockNew(holder, "main", "lock")
		wanted := s.open(waiter, "main", "lock", proto.ShareAccessBoth)
		var granted atomic.Bool
		go func() { granted.Store(wanted.LockWait(c.t.Context(), "w", wholeFile) == nil) }()
		write := func() { c.must(errOf(held.Write(c.ctx(), 0, []byte("x"), proto.FileSync))) }
		crash := func() {
			m := c.holder(c.floating[0])
			m.kill()
			write()
			m.start()
		}
		for _, step := range []func(){s.moveAddress, func() { s.unseal(write) }, crash, s.moveAddress} {
			c.run(11 * time.Second)
			step()
			write()
		}
		c.run(time.Second)
		if n := waiter.Executed(proto.CBNotifyLock); n != 0 || granted.Load() {
			c.fail("the waiter got %d notices of a lock that is held; granted: %v", n, granted.Load())
		}
		c.must(held.Unlock(c.ctx(), "p", wholeFile))
		time.Sleep(500 * time.Millisecond)
		if !granted.Load() {
			c.fail("the waiter has not got the free lock")
		}
	})
}

// TestUnsealAfterAddressMove checks that an unseal recalls a delegation from before the move, and waits only for its return.
func TestUnsealAfterAddressMove(t *testing.T) {
	scenario(t, "unseal", testtier.Seed(t), func(c *testCluster) {
		s := newSealedSite(c)
		nfs := s.mount("6.1")
		f := s.open(nfs, "main/set", "0", proto.ShareAccessRead|proto.ShareAccessWantReadDeleg)
		d := f.Delegation()
		if !d.Held() {
			c.fail("the sealed file is not delegated")
		}
		s.moveAddress()
		c.must(errOf(nfs.Root(c.ctx())))
		if valid, err := (calls4{nfs}).testStateid(c.ctx(), d.Stateid); !valid {
			c.fail("the delegation has ended: %v", err)
		}
		c.run(3 * time.Second)
		returned := false
		took := s.unseal(func() {
			if !returned && nfs.Recalled(d.Stateid) {
				c.must(nfs.Delegreturn(c.ctx(), f.FH(), d.Stateid))
				returned = true
			}
		})
		c.t.Log("the unseal took", took)
		if !returned || took > 7*time.Second {
			c.fail("the unseal took %v; recalled: %v", took, returned)
		}
	})
}
