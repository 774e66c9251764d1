package faulttest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestLostReplies loses replies of peers and to clients while a node is killed, so that
// requests which have executed are repeated, also at another node.
func TestLostReplies(t *testing.T) {
	onEachRole(t, "kill", func(c *testCluster, m *machine) {
		c.loseReplies(5 * time.Second)
		c.lan.LoseMessages(repliesTo(nfsPort, uniqueName, streamText))
		c.run(4 * time.Second) // every client of a floating address has reached such a request
		m.kill()
		c.lan.LoseMessages(nil)
		c.observe(watchFor)
	})
}

// TestResultsOfTwoConnections lets two NFSv4.0 connections of one host each create a link under the same XID, and then
// kills their node. The next node must answer both retransmissions with success, and not with NFS4ERR_EXIST.
func TestResultsOfTwoConnections(t *testing.T) {
	single(t, func(c *testCluster) {
		const xid = 99
		c.form(3)
		addr := c.floating[0]
		mounts := []*mount{c.load.newMount(addr, nil), c.load.newMount(addr, nil)}
		create := func(m *mount) {
			m.version = v40
			nfs := client.DialRaw(m.server().String(), m.options())
			defer nfs.Abort()
			ops := client.NewCompound().PutFH(c.load.dir)
			ops.Create(fmt.Sprint("link", m.id), proto.TypeLnk, "target", 0, 0, &client.SetAttr{})
			results, err := nfs.SendXID(c.ctx(), 0, xid, ops)
			c.must(err)
			defer results.Release()
			c.must(results.Err())
		}
		for _, m := range mounts {
			create(m)
		}
		c.holder(addr).kill()
		c.observe(watchFor)
		for _, m := range mounts {
			create(m)
		}
	})
}

// repliesTo loses every reply from a port to a request that contains one of some texts.
func repliesTo(port uint16, texts ...string) func(memnet.Message) bool {
	asked := map[netip.AddrPort]bool{}
	return func(m memnet.Message) bool {
		contains := func(text string) bool { return bytes.Contains(m.Data, []byte(text)) }
		if !m.Reply && m.Listener.Port() == port && slices.ContainsFunc(texts, contains) {
			asked[m.Dialer] = true
		}
		return m.Reply && asked[m.Dialer]
	}
}

// loseReplies loses some of the replies on all connections for a while.
func (c *testCluster) loseReplies(d time.Duration) {
	percent, rng := 1+c.rng.IntN(20), rand.New(rand.NewPCG(c.rng.Uint64(), 0))
	c.note("lose %d%% of all replies for %v", percent, d)
	c.lan.LoseMessages(func(m memnet.Message) bool { return m.Reply && rng.IntN(100) < percent })
	c.run(d)
	c.lan.LoseMessages(nil)
}

// TestReplyLostAfterSnapshot has a follower install a Raft snapshot while the third voter
// is down, and loses the replies to the appends that follow.
func TestReplyLostAfterSnapshot(t *testing.T) {
	single(t, func(c *testCluster) {
		c.options.secure, c.options.logLimit = false, false // it reads the messages, and needs short logs
		c.form(3)
		leader := c.leader(mainVolume)
		late := c.pick(c.except(leader))
		late.kill()
		c.run(25 * time.Second) // the others compact their logs
		c.except(leader, late)[0].powerOff()
		c.run(2 * time.Second)
		var lost atomic.Int32
		c.lan.LoseMessages(repliesAfterSnapshot(&lost))
		late.start()
		c.await(func() string {
			if lost.Load() == 0 {
				return "no append has followed a snapshot"
			}
			return ""
		})
		c.note("a reply was lost")
		c.observe(watchFor)
	})
}

// repliesAfterSnapshot loses the replies to appends for a second after the first snapshot,
// and counts them. It recognizes Raft's requests by their field names in MessagePack.
func repliesAfterSnapshot(lost *atomic.Int32) func(memnet.Message) bool {
	var until time.Time
	toAppend := repliesTo(peerPort, "AppendedAt")
	return func(m memnet.Message) bool {
		switch {
		case until.IsZero() && bytes.Contains(m.Data, []byte("SnapshotVersion")):
			until = time.Now().Add(time.Second)
		case time.Now().After(until):
		case toAppend(m):
			lost.Add(1)
			return true
		}
		return false
	}
}

// TestWritesRepeatedWithoutQuorum fills a session with unstable WRITEs whose replies are lost, and lets another client
// overwrite their bytes. Their address then fails over to a node whose replica lacks them, while the volume has no quorum.
// When the quorum returns, no retransmission may undo the later write.
func TestWritesRepeatedWithoutQuorum(t *testing.T) {
	single(t, func(c *testCluster) {
		const slots, first, later = 16, "the first text", "the later text"
		const outage = 3 * ioqueue.MaxWait
		followers := startCounting(c)
		leader, wiped, behind := c.leader(mainVolume), followers[0], followers[1]
		addr := netip.MustParseAddr("10.0.0.111")
		c.must(leader.node.Backend().AddAddress(c.ctx(), api.AddressRequest{Address: addr.String() + "/24"}))
		c.retry("address move", func() error {
			return leader.node.Backend().MoveAddress(c.ctx(), api.AddressRequest{Address: addr.String(), Node: string(leader.name)})
		})
		var writer *client.Client
		c.retry("mount", func() (err error) {
			writer, err = client.Dial(c.ctx(), netip.AddrPortFrom(addr, nfsPort).String(), client.Options{Slots: slots, Dial: c.clients.Dial})
			return err
		})
		defer writer.Abort()
		other, dir := mountNewDirectory(c, leader, "shared")
		defer other.Abort()
		f, err := other.CreateFile(c.ctx(), dir, "f", 0o666)
		c.must(err)
		file := target{fh: f.FH()}
		contents := func() string {
			data, err := calls4{other}.read(c.ctx(), file, 0, slots*len(first))
			c.must(err)
			return string(data)
		}
		c.isolate(behind, memnet.Drop)
		c.run(5 * time.Second)

		c.lan.LoseMessages(repliesTo(nfsPort, first))
		ctx, cancel := context.WithTimeout(c.t.Context(), outage+2*patience)
		defer cancel()
		var writes errgroup.Group
		for i := range slots {
			writes.Go(func() error {
				return errOf(calls4{writer}.write(ctx, file, uint64(i*len(first)), []byte(first), proto.Unstable))
			})
		}
		c.await(func() string {
			if contents() != strings.Repeat(first, slots) {
				return "some WRITEs have not been executed"
			}
			return ""
		})
		want := strings.Repeat(later, slots)
		c.must(f.WriteAll(c.ctx(), 0, []byte(want)))

		leader.kill()
		wiped.kill()
		wiped.wipeReplica(mainVolume)
		c.lan.LoseMessages(nil)
		c.repairLinks()
		wiped.start()
		c.run(outage)
		if c.holder(addr) == nil {
			c.fail("the address has not failed over")
		}
		leader.start()
		c.must(writes.Wait())
		if got := contents(); got != want {
			c.fail("a WRITE has executed twice: the file has %q", got)
		}
	})
}
