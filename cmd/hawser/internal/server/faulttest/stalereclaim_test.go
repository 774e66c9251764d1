package faulttest

import (
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// TestStaleReclaim lets an NFSv3 program lose a lock without noticing, and gives the lock to an NFSv4 client. In the next
// recovery, the program reclaims first. The NFSv4 client must keep the lock, and an event must name the program's host and the file.
func TestStaleReclaim(t *testing.T) {
	scenario(t, "broken", testtier.Seed(t), func(c *testCluster) { reclaimLostLock(c, (*staleHolder).loseByBreak) })
	scenario(t, "unreclaimed", testtier.Seed(t), func(c *testCluster) { reclaimLostLock(c, (*staleHolder).loseInRecovery) })
	scenario(t, "migrant", testtier.Seed(t), reclaimAgainstMigrant)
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
	if status := h.lock(false); status != nlmGranted {
		c.fail("the first lock has the status %d", status)
	}
	return h
}

func (h *staleHolder) lock(reclaim bool) (status uint32) {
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
		e.Uint64(0) // the offset
		e.Uint64(0) // the length
		e.Bool(reclaim)
		e.Uint32(1) // the host's NSM state
	}}
	h.c.must(calls3{nfs, &h.xid}.call(h.c.ctx(), r, func(d *xdr.Decoder) error {
		d.Opaque(0) // the cookie
		status = d.Uint32()
		return nil
	}))
	return status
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

func (h *staleHolder) loseByBreak() {
	admin := h.c.inPool("b")[0].node.Backend()
	list, err := admin.Locks(h.c.ctx(), "/in-b/f")
	h.c.must(err)
	h.c.must(errOf(admin.BreakLock(h.c.ctx(), list.Locks[0].ID)))
}

func (h *staleHolder) loseInRecovery() {
	h.recoverVolume()
	h.c.run(shortLease + 12*time.Second) // until the notes are deleted
}

// lockInstead takes the lock for an NFSv4 client.
func (h *staleHolder) lockInstead(nfs *client.Client) {
	dir, err := nfs.Walk(h.c.ctx(), "in-b")
	h.c.must(err)
	f, _, err := nfs.Open(h.c.ctx(), dir, "f", &client.OpenHow{Access: proto.ShareAccessBoth})
	h.c.must(err)
	h.c.must(f.Lock(h.c.ctx(), "p", wholeFile))
}

func (h *staleHolder) expectDefeat() {
	list, err := h.c.inPool("b")[0].node.Backend().Locks(h.c.ctx(), "/in-b/f")
	h.c.must(err)
	if len(list.Locks) != 1 || list.Locks[0].Protocol != "NFSv4" {
		h.c.fail("mutual exclusion is broken: the rightful holder has lost its lock to %+v", list.Locks)
	}
	if n := h.c.clientEvents("reclaimed lock", "stale-host", "/in-b/f"); n != 1 {
		h.c.fail("%d events name the host and the file of the stale reclaim", n)
	}
}

func reclaimLostLock(c *testCluster, lose func(*staleHolder)) {
	h := newStaleHolder(c)
	lose(h)
	holder := c.dialPool("b")
	defer holder.Abort()
	h.lockInstead(holder)
	h.recoverVolume()
	if status := h.lock(true); status != nlmGranted {
		c.fail("a reclaim without a note or a rival has the status %d", status)
	}
	c.must(errOf(holder.Root(c.ctx()))) // it reclaims
	h.expectDefeat()
}

func reclaimAgainstMigrant(c *testCluster) {
	h := newStaleHolder(c)
	admin, holder := c.inPool("a")[0].node, c.dialPool("c")
	defer holder.Abort()
	r, err := admin.Member().RegistryAt(c.ctx())
	c.must(err)
	move := func(pool string) {
		c.must(errOf(admin.Backend().MoveVolume(c.ctx(), api.MoveRequest{Volume: "in-b", Pool: pool, Force: true})))
		c.await(func() string {
			c.must(errOf(holder.Root(c.ctx())))
			if v, _ := r.Volume(mainVolume + 1); v.Pool != pool || v.Move.To != "" {
				return fmt.Sprintf("the move to %s has not ended", pool)
			}
			return ""
		})
	}
	move("c")
	h.lockInstead(holder)
	move("b")
	h.recoverVolume()
	if status := h.lock(true); status != nlmDenied {
		c.fail("mutual exclusion is broken: the stale reclaim has the status %d", status)
	}
	h.expectDefeat()
}
