package faulttest

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestHoldersInRecovery recovers a volume with locks whose holders group 0 does not list for its pool.
func TestHoldersInRecovery(t *testing.T) {
	scenario(t, "unlisted", testtier.Seed(t), recoverUnlistedHolder)
	scenario(t, "named", testtier.Seed(t), recoverWithRestartedHolder)
	scenario(t, "chmod", testtier.Seed(t), recoverAfterChmod)
	scenario(t, "jobs", testtier.Seed(t), recoverUnderSealAndRule)
}

var wholeFile = client.Range{Type: proto.WriteLt, Length: math.MaxUint64}

// formIdlePools forms the pools a, b and c of one node each, and stops the workload.
func (c *testCluster) formIdlePools() { c.formIdlePoolsOf("abc") }

// formIdlePoolsOf is formIdlePools with the nodes that formPools would start.
func (c *testCluster) formIdlePoolsOf(pools string) {
	c.shortenGrace()
	c.formPools(pools)
	c.load.stop()
	c.load = &workload{c: c, cancel: func() {}}
}

func (c *testCluster) addressOf(pool string) string {
	return netip.AddrPortFrom(c.addresses[pool][0], nfsPort).String()
}

func (c *testCluster) dialPool(pool string) *client.Client {
	nfs, err := client.Dial(c.ctx(), c.addressOf(pool), client.Options{Slots: 2, Dial: c.clients.Dial})
	c.must(err)
	return nfs
}

// lockNew creates and locks a file in the root of a volume.
func (c *testCluster) lockNew(nfs *client.Client, root, name string) *client.File {
	dir, err := nfs.Walk(c.ctx(), root)
	c.must(err)
	f, err := nfs.CreateFile(c.ctx(), dir, name, 0o666)
	c.must(err)
	c.must(f.Lock(c.ctx(), "p", wholeFile))
	return f
}

// recoverInPoolB recovers a volume of pool b, and returns the index of the grace period.
func (c *testCluster) recoverInPoolB(id cluster.VolumeID) (r registry.View, grace uint64) {
	admin := c.inPool("b")[0].node.Member()
	r, err := admin.RegistryAt(c.ctx())
	c.must(err)
	info, _ := r.Volume(id)
	c.must(admin.StopVolume(c.ctx(), info, admin.Survey(c.ctx(), r, info)))
	return r, r.Grace("b").Index
}

// clientEvents counts the events of clients that have all of some texts.
func (c *testCluster) clientEvents(texts ...string) (n int) {
	page, err := c.running()[0].node.Backend().Events(c.ctx(), eventlog.Query{Kinds: []event.Kind{event.Client}, Limit: eventlog.Keep})
	c.must(err)
	for _, e := range page.Events {
		line := fmt.Sprint(e.Message, e.Fields)
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			n++
		}
	}
	return n
}

// recoverUnlistedHolder gives an NFSv3 client a lock without listing it, as release 0.3 did. The client must be told of the
// recovery, and get a lease to reclaim. It does not, so an event must name its file, but not one that was reclaimed and unlocked.
func recoverUnlistedHolder(c *testCluster) {
	const id = mainVolume + 1
	c.formIdlePools()
	node, nfs := c.inPool("b")[0].node, c.dialPool("b")
	defer nfs.Abort()
	reclaimed := c.lockNew(nfs, "in-b", "reclaimed")
	c.must(c.lockNew(nfs, "in-b", "old").Close(c.ctx()))
	v, err := node.Member().Volume(id)
	c.must(err)
	e, _ := v.View().Lookup(cluster.RootIno, "old")
	owner := nlmhost.Owner{Addr: netip.MustParseAddr("203.0.113.1"), Name: "daemon"}
	lock := volume.Lock{Ino: e.Ino, Owner: volume.LockOwner{1}, Client: cluster.FirstNLMClient, Wire: owner.Encode(), Exclusive: true}
	c.must(v.Commit(c.ctx(), lock))

	r, grace := c.recoverInPoolB(id)
	c.await(func() string {
		if notice, _ := c.notices.Load(c.addresses["b"][0]); notice != grace {
			return "the holder has not been told"
		}
		return ""
	})
	c.must(errOf(nfs.Root(c.ctx())))
	c.must(reclaimed.Unlock(c.ctx(), "p", wholeFile))
	c.run(shortLease - 3*time.Second)
	if !r.Grace("b").Open() {
		c.fail("the holder had less than a lease to reclaim")
	}
	c.run(12 * time.Second)
	if c.clientEvents("not reclaimed") != 1 || c.clientEvents("not reclaimed", "203.0.113.1", "/in-b/old") != 1 {
		c.fail("%d events report a lock that was not reclaimed; want one with the holder and its file", c.clientEvents("not reclaimed"))
	}
	v, err = node.Member().Volume(id)
	c.must(err)
	if v.View().HasClient(volume.NoteClient) {
		c.fail("the notes of the dropped locks remain")
	}
}

// recoverUnderSealAndRule recovers a volume in which a seal waits for one open file, and a rule for another. Their
// client reclaims them late in the grace period. The rule must not have deleted its file, and the seal must still wait.
func recoverUnderSealAndRule(c *testCluster) {
	c.formIdlePools()
	admin, nfs := c.inPool("b")[0].node.Backend(), c.dialPool("b")
	defer nfs.Abort()
	root, err := nfs.Walk(c.ctx(), "in-b")
	c.must(err)
	var files []*client.File
	for _, name := range []string{"sealed", "ruled"} {
		dir, err := nfs.Mkdir(c.ctx(), root, name, 0o777)
		c.must(err)
		f, err := nfs.CreateFile(c.ctx(), dir, "f", 0o666) // a recovery would keep the open of a locked file
		c.must(err)
		files = append(files, f)
	}
	rule := lifecycle.Rule{Match: "*", Settle: time.Second, DeleteAfter: time.Second}
	c.must(errOf(admin.SetLifecycleRule(c.ctx(), api.LifecycleRule{Path: "/in-b/ruled", Rule: rule, Confirmed: true})))
	c.must(errOf(admin.Seal(c.ctx(), "/in-b/sealed")))

	c.recoverInPoolB(mainVolume + 1)
	c.run(shortLease - 2*time.Second)
	v, err := c.inPool("b")[0].node.Member().Volume(mainVolume + 1)
	c.must(err)
	_, kept := v.View().Lookup(v.View().DirAt("/ruled"), "f")
	waits := v.View().Seals()[0].State == volume.SealMarking
	if !kept || !waits {
		c.fail("before the reclaim, the rule has kept its file: %v, and the seal waits: %v", kept, waits)
	}
	for _, f := range files {
		c.must(f.WriteAll(c.ctx(), 0, []byte("x")))
	}
}

// recoverAfterChmod takes away a user's permission for a file that the user has locked, and recovers the volume. The lock must hold.
func recoverAfterChmod(c *testCluster) {
	c.formIdlePools()
	owner := c.dialPool("b")
	defer owner.Abort()
	options := client.Options{Slots: 2, Dial: c.clients.Dial, UID: 1000, GID: 1000}
	user, err := client.Dial(c.ctx(), c.addressOf("b"), options)
	c.must(err)
	defer user.Abort()
	created := c.lockNew(owner, "in-b", "f")
	c.must(created.Close(c.ctx()))
	dir, err := user.Walk(c.ctx(), "in-b")
	c.must(err)
	f, _, err := user.Open(c.ctx(), dir, "f", &client.OpenHow{Access: proto.ShareAccessBoth})
	c.must(err)
	c.must(f.Lock(c.ctx(), "p", wholeFile))
	c.must(owner.Setattr(c.ctx(), f.FH(), client.Stateid{}, &client.SetAttr{Mode: new(uint32(0o644))}))

	r, grace := c.recoverInPoolB(mainVolume + 1)
	c.await(func() string {
		c.must(errOf(user.Root(c.ctx())))
		if g := r.Grace("b"); g.Index != grace || g.Open() {
			return "the grace period has not ended"
		}
		return ""
	})
	c.run(time.Second)
	if conflict, err := owner.TestLock(c.ctx(), f.FH(), "p", wholeFile); conflict == nil {
		c.fail("mutual exclusion is broken: the user could not reclaim its lock (error: %v)", err)
	}
}

// recoverWithRestartedHolder lets the holder of a lock get a new id after a recovery, without a reclaim.
// The event must still name its host.
func recoverWithRestartedHolder(c *testCluster) {
	c.formIdlePools()
	dial := func() *client.Client {
		nfs, err := client.Dial(c.ctx(), c.addressOf("b"), client.Options{Owner: []byte("holder"), Slots: 2, Dial: c.clients.Dial})
		c.must(err)
		return nfs
	}
	first := dial()
	c.lockNew(first, "in-b", "held")
	first.Abort()
	c.recoverInPoolB(mainVolume + 1)
	c.run(3 * time.Second)
	defer dial().Abort()
	c.await(func() string {
		if c.clientEvents("not reclaimed", "holder", "at 10.0.0.200", "/in-b/held") == 0 {
			return "no event names the host and the file"
		}
		return ""
	})
}
