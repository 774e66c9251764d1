package faulttest

import (
	"bytes"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// An interruption ends the front-end that serves a reader.
type interruption struct {
	name     string
	nodes    int
	floating bool             // the reader uses a floating address
	v40      bool             // the reader uses NFSv4.0
	locks    bool             // the reader has a shared lock on the open file
	ends     []func(*machine) // the node starts again after each
	holds    bool             // removed files keep their space afterwards
}

// TestOpenFileOutlivesFrontEnd removes an open and a closed file after their reader's node has restarted. The open file must
// keep its data until it is closed. The closed one must be freed at once if the node could record all its opens.
func TestOpenFileOutlivesFrontEnd(t *testing.T) {
	stop, kill := (*machine).stop, (*machine).kill
	for _, x := range []interruption{
		{name: "restart", nodes: 3, ends: []func(*machine){stop}},
		{name: "two-restarts", nodes: 1, ends: []func(*machine){stop, stop}},
		{name: "handoff", nodes: 3, floating: true, ends: []func(*machine){stop}},
		{name: "no-handoff", nodes: 1, floating: true, ends: []func(*machine){stop}, holds: true},
		{name: "takeover", nodes: 3, floating: true, ends: []func(*machine){kill}, holds: true},
		{name: "crash-and-restart", nodes: 1, ends: []func(*machine){kill, stop}, holds: true},
		{name: "nfs-4.0", nodes: 1, v40: true, ends: []func(*machine){stop, stop}},
		{name: "lock", nodes: 1, locks: true, ends: []func(*machine){stop, stop}},
		{name: "no-quorum", nodes: 3, ends: []func(*machine){stopLast}, holds: true},
	} {
		scenario(t, x.name, testtier.Seed(t), x.play)
	}
}

// stopLast stops m after all other nodes, and starts those again.
func stopLast(m *machine) {
	others := m.c.except(m)
	for _, other := range others {
		other.stop()
	}
	m.stop()
	for _, other := range others {
		other.start()
	}
}

func (x interruption) play(c *testCluster) {
	w := newEmptyWorld(c, x.nodes)
	defer w.unmount()
	node := w.pick(w.machines)
	addr := node.addr
	if x.floating {
		addr = netip.MustParseAddr("10.0.0.111")
		w.must(w.admin().AddAddress(w.ctx(), api.AddressRequest{Address: addr.String() + "/24"}))
		w.retry("address move", func() error {
			return w.admin().MoveAddress(w.ctx(), api.AddressRequest{Address: addr.String(), Node: string(node.name)})
		})
	}
	var reader *client.Client
	w.retry("mount", func() (err error) {
		reader, err = client.Dial(w.ctx(), netip.AddrPortFrom(addr, nfsPort).String(), client.Options{Slots: 2, Dial: w.clients.Dial, V40: x.v40})
		return err
	})
	defer reader.Abort()
	root, err := reader.Walk(w.ctx(), "/main")
	w.must(err)
	view := func() volume.View {
		v, err := node.node.Member().Volume(mainVolume)
		w.must(err)
		return v.View()
	}
	pause := func(seconds int) {
		for range seconds {
			if x.v40 {
				w.must(reader.Renew(w.ctx()))
			} else {
				w.must(calls4{reader}.renew(w.ctx()))
			}
			time.Sleep(time.Second)
		}
	}

	data := bytes.Repeat([]byte("kept"), 50<<10)
	inos := map[string]cluster.Ino{}
	for _, name := range []string{"open", "closed", "reopened"} {
		f, err := reader.CreateFile(w.ctx(), root, name, 0o666)
		w.must(err)
		w.must(f.WriteAll(w.ctx(), 0, data))
		w.must(f.Close(w.ctx()))
		pause(3) // the record of the open is deleted
		entry, _ := view().Lookup(cluster.RootIno, name)
		inos[name] = entry.Ino
	}
	open := func(name string) *client.File {
		f, _, err := reader.Open(w.ctx(), root, name, &client.OpenHow{Owner: []byte("reader")})
		w.must(err)
		return f
	}
	kept, shared := open("open"), client.Range{Type: proto.ReadLt, Length: 1}
	if x.locks {
		w.must(kept.Lock(w.ctx(), "reader", shared))
	}
	open("reopened")
	before := open("reopened").Stateid()

	for _, end := range x.ends {
		end(node)
		node.start()
		w.awaitWell()
	}
	reopened := open("reopened")
	after := reopened.Stateid()
	jumped := x.v40 && after.Seqid > before.Seqid // NFSv4.0 does not record its seqids
	if after.Other == before.Other && after.Seqid != before.Seqid+1 && !jumped {
		w.fail("the seqid %d follows %d", after.Seqid, before.Seqid)
	}
	w.must(reopened.Close(w.ctx()))
	for _, name := range sortedKeys(inos) {
		w.must(errOf(w.nfs().Remove(w.ctx(), root, name)))
	}
	exists := func(name string) bool {
		_, ok := view().Inode(inos[name])
		return ok
	}
	pause(10)
	got, err := kept.ReadAll(w.ctx())
	if err != nil || !bytes.Equal(got, data) {
		w.fail("the open file has %d of its %d bytes: %v", len(got), len(data), err)
	}
	if exists("closed") != x.holds {
		w.fail("the closed file is kept: %t", !x.holds)
	}
	if x.locks {
		w.must(kept.Unlock(w.ctx(), "reader", shared))
	}
	w.must(kept.Close(w.ctx()))
	pause(10)
	if !x.holds && (exists("open") || exists("reopened")) {
		w.fail("a file is kept after its close")
	}
}

// TestWriteAwaitsHold fills the disks, and removes the file after a crash. A write, even in another pool, must wait
// until the file is freed, and health must say why.
func TestWriteAwaitsHold(t *testing.T) {
	onSmallDisks(t, "crash", time.Second, func(c *testCluster, inB, inC filler) {
		write := inC.write(inC.create("next"), 0, proto.FileSync)
		c.must(inB.fill("old").Close(c.ctx()))
		m := c.inPool("b")[0]
		m.kill()
		crashed := time.Now()
		m.start()
		c.retry("remove", func() error { return errOf(inB.nfs.Remove(c.ctx(), inB.root, "old")) })
		time.Sleep(10 * time.Second)
		if r := m.health(); !r.Details.Has(problem.SpaceHeld) || !r.Details.Has(problem.SpaceReturning) {
			c.fail("health reports %q", r.Problems)
		}
		for time.Since(crashed) < time.Duration(volume.HoldTime) {
			if err := write(); !errors.Is(err, proto.ErrDelay) {
				c.fail("%v after the crash, the write has the result %v", time.Since(crashed), err)
			}
			time.Sleep(10 * time.Second)
		}
		c.wantResult("the write", c.outlastDelays(write), nil)
	})
}
