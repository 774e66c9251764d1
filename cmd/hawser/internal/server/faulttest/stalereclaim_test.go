package faulttest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// TestStaleReclaim lets a program lose a lock without noticing, and gives the lock to an NFSv4 client. In the next recovery,
// the program reclaims first. The NFSv4 client must keep the lock, and an event must name the program's host and the file.
func TestStaleReclaim(t *testing.T) {
	for name, play := range map[string]func(*testCluster){
		"broken":         func(c *testCluster) { reclaimLostLock(c, (*staleHolder).loseByBreak, 1) },
		"unreclaimed":    func(c *testCluster) { reclaimLostLock(c, (*staleHolder).loseInRecovery, 1) },
		"two recoveries": func(c *testCluster) { reclaimLostLock(c, (*staleHolder).loseByBreak, 2) },
		"NFSv4":          reclaimBrokenLock4,
	} {
		scenario(t, name, testtier.Seed(t), play)
	}
}

// The program has locks of two bytes of the file, and loses the first.
const lostByte, keptByte = 0, 5

func oneByte(offset uint64) client.Range {
	return client.Range{Type: proto.WriteLt, Offset: offset, Length: 1}
}

// A staleHolder is an NFSv3 program that has locked /in-b/f in pool b.
type staleHolder struct {
	c   *testCluster
	fh  []byte
	xid uint32
}

func newStaleHolder(c *testCluster) *staleHolder {
	c.formIdlePools()
	nfs := c.dialPool("b")
	defer nfs.Close(c.ctx())
	f := c.lockNew(nfs, "in-b", "f")
	c.must(f.Close(c.ctx()))
	h := &staleHolder{c: c, fh: f.FH()}
	h.lock(lostByte, false, nlmGranted)
	h.lock(keptByte, false, nlmGranted)
	return h
}

func (h *staleHolder) lock(offset uint64, reclaim bool, want uint32) {
	nfs := h.c.dialPool("b")
	defer nfs.Close(h.c.ctx())
	r := oncrpc.Request{Program: nlmProgram, Version: nlmVersion, Procedure: nlmLock, Encode: func(e *xdr.Encoder) {
		e.Opaque(nil) // the cookie
		e.Bool(false) // do not wait
		e.Bool(true)  // exclusive
		e.String("stale-host")
		e.Opaque(h.fh)
		e.String("owner")
		e.Uint32(1) // the process
		e.Uint64(offset)
		e.Uint64(1) // the length
		e.Bool(reclaim)
		e.Uint32(1) // the host's NSM state
	}}
	var status uint32
	h.c.must(calls3{nfs, &h.xid}.call(h.c.ctx(), r, func(d *xdr.Decoder) error {
		d.Opaque(0) // the cookie
		status = d.Uint32()
		return nil
	}))
	if status != want {
		h.c.fail("the lock of byte %d with reclaim=%v has the status %d, want %d", offset, reclaim, status, want)
	}
}

// recoverVolume returns when the host has been told to reclaim.
func (h *staleHolder) recoverVolume() {
	_, grace := h.c.recoverInPoolB(mainVolume + 1)
	h.c.await(func() string {
		if notice, _ := h.c.notices.Load(h.c.addresses["b"][0]); notice != grace {
			return "the host has not been told"
		}
		return ""
	})
}

// lockOfLostByte returns the listed lock of that byte.
func (h *staleHolder) lockOfLostByte() api.Lock {
	list, err := h.c.inPool("b")[0].node.Backend().Locks(h.c.ctx(), "/in-b/f")
	h.c.must(err)
	i := slices.IndexFunc(list.Locks, func(l api.Lock) bool { return l.Start == lostByte })
	if i < 0 {
		h.c.fail("mutual exclusion is broken: the file has only the locks %+v", list.Locks)
	}
	return list.Locks[i]
}

func (h *staleHolder) loseByBreak() {
	h.c.must(errOf(h.c.inPool("b")[0].node.Backend().BreakLock(h.c.ctx(), h.lockOfLostByte().ID)))
}

// loseInRecovery reclaims only the other lock, and returns as soon as the grace period has ended.
func (h *staleHolder) loseInRecovery() {
	h.recoverVolume()
	h.lock(keptByte, true, nlmGranted)
	h.awaitEndOfGrace()
}

func (h *staleHolder) awaitEndOfGrace() {
	r, err := h.c.inPool("b")[0].node.Member().RegistryAt(h.c.ctx())
	h.c.must(err)
	for end := time.Now().Add(2 * shortLease); r.Grace("b").Open(); h.c.run(time.Second / 2) {
		if time.Now().After(end) {
			h.c.fail("the grace period does not end")
		}
	}
	h.c.run(time.Second / 2) // until the front-end knows that
}

// lockInstead takes the lock for an NFSv4 client.
func (h *staleHolder) lockInstead(nfs *client.Client) {
	dir, err := nfs.Walk(h.c.ctx(), "in-b")
	h.c.must(err)
	f, _, err := nfs.Open(h.c.ctx(), dir, "f", &client.OpenHow{Access: proto.ShareAccessBoth})
	h.c.must(err)
	h.c.must(f.Lock(h.c.ctx(), "p", oneByte(lostByte)))
}

func (h *staleHolder) expectDefeat() {
	if l := h.lockOfLostByte(); l.Protocol != "NFSv4" {
		h.c.fail("mutual exclusion is broken: the rightful holder has lost its lock to %+v", l)
	}
	if n := h.c.clientEvents("reclaimed lock", "stale-host", "/in-b/f"); n != 1 {
		h.c.fail("%d events name the host and the file of the stale reclaim", n)
	}
}

func reclaimLostLock(c *testCluster, lose func(*staleHolder), recoveries int) {
	h := newStaleHolder(c)
	lose(h)
	holder := c.dialPool("b")
	defer holder.Abort()
	h.lockInstead(holder)
	for range recoveries {
		h.recoverVolume()
		h.lock(lostByte, true, nlmGranted)
		h.lock(keptByte, true, nlmGranted)
	}
	c.must(errOf(holder.Root(c.ctx()))) // it reclaims
	h.expectDefeat()
}

func reclaimBrokenLock4(c *testCluster) {
	h := newStaleHolder(c)
	stale, holder := c.dialPool("b"), c.dialPool("b")
	defer stale.Abort()
	defer holder.Abort()
	for _, nfs := range []*client.Client{stale, holder} {
		h.loseByBreak()
		h.lockInstead(nfs)
	}
	h.recoverVolume()
	c.must(errOf(stale.Root(c.ctx()))) // it reclaims
	c.must(errOf(holder.Root(c.ctx())))
	if l := h.lockOfLostByte(); l.Client != fmt.Sprintf("%016x", holder.ID()) {
		c.fail("mutual exclusion is broken: the rightful holder has lost its lock to %+v", l)
	}
	if n := c.clientEvents("reclaimed lock", fmt.Sprintf("%016x", stale.ID()), "/in-b/f"); n != 1 {
		c.fail("%d events name the client and the file of the stale reclaim", n)
	}
}
