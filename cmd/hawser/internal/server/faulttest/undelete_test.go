package faulttest

import (
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// TestUndeleteKeepsLocks deletes and undeletes a volume in which an NFSv3 host has a lock. Another host must get
// that lock exactly if the first has unlocked or rebooted meanwhile.
func TestUndeleteKeepsLocks(t *testing.T) {
	for _, name := range []string{"holds", "unlocks", "reboots"} {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			h := newStaleHolder(c)
			nfs := c.dialPool("b")
			defer nfs.Abort()
			calls := calls3{nfs, &h.xid}
			lock := nlmArgs{
				host: "stale-host", state: 1, fh: h.fh, owner: []byte("owner"), process: 1,
				first: lostByte, last: lostByte, exclusive: true,
			}
			admin, volume := c.inPool("b")[0].node.Backend(), api.VolumeRequest{Volume: "in-b"}

			c.must(errOf(admin.DeleteVolume(c.ctx(), volume)))
			c.run(3 * time.Second)
			switch name {
			case "unlocks":
				c.must(calls.nlm(c.ctx(), nlmUnlock, lock))
			case "reboots":
				notice := oncrpc.Request{Program: nsmProgram, Version: nsmVersion, Procedure: nsmNotify, Encode: func(e *xdr.Encoder) {
					e.String(lock.host)
					e.Uint32(lock.state + 2)
				}}
				c.must(calls.call(c.ctx(), notice, func(*xdr.Decoder) error { return nil }))
			}
			c.must(errOf(admin.UndeleteVolume(c.ctx(), volume)))

			lock.host = "rival"
			switch err := calls.nlm(c.ctx(), nlmLock, lock); {
			case name == "holds" && !errors.Is(err, proto.ErrDenied):
				c.fail("mutual exclusion is broken: a second host asks for the lock, and gets %v", err)
			case name != "holds" && err != nil:
				c.fail("a lock fails with %v, although nobody holds a conflicting lock", err)
			}
		})
	}
}

// TestUndeleteKeepsRecoveredLocks recovers a volume while it is deleted, or just before, so that an NFSv3 host cannot
// reclaim its lock. No other host may get that lock after the volume is undeleted, until the holder releases it.
func TestUndeleteKeepsRecoveredLocks(t *testing.T) {
	for _, first := range []string{"deletion", "recovery"} {
		scenario(t, first, testtier.Seed(t), func(c *testCluster) {
			h := newStaleHolder(c)
			volume := api.VolumeRequest{Volume: "in-b"}
			admin := c.inPool("b")[0].node.Backend()
			if first == "recovery" {
				h.recoverVolume()
			}
			c.must(errOf(admin.DeleteVolume(c.ctx(), volume)))
			if first == "deletion" {
				r, _ := c.recoverInPoolB(mainVolume + 1)
				c.await(func() string {
					if info, _ := r.Volume(mainVolume + 1); info.Orphaned() {
						return "the volume has no replica"
					}
					return ""
				})
			}
			h.awaitEndOfGrace()
			c.must(errOf(admin.UndeleteVolume(c.ctx(), volume)))

			nfs := c.dialPool("b")
			defer nfs.Abort()
			calls := calls3{nfs, &h.xid}
			held := nlmArgs{
				host: "stale-host", state: 1, fh: h.fh, owner: []byte("owner"), process: 1,
				first: lostByte, last: lostByte, exclusive: true,
			}
			rival := held
			rival.host = "rival"
			if err := calls.nlm(c.ctx(), nlmLock, rival); !errors.Is(err, proto.ErrDenied) {
				c.fail("mutual exclusion is broken: a second host asks for the lock, and gets %v", err)
			}
			c.must(calls.nlm(c.ctx(), nlmUnlock, held))
			c.must(calls.nlm(c.ctx(), nlmLock, rival))
		})
	}
}
