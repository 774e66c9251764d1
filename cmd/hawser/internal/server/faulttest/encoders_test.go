package faulttest

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestFrontEndsHelpToEncode keeps a volume's leader from encoding. Of the two other nodes, the one with the
// default ec.rate must encode its share of the overdue blobs, and the one with a set rate nothing.
func TestFrontEndsHelpToEncode(t *testing.T) {
	testtier.FullOnly(t)
	const blobs = 24
	scenario(t, "overdue", testtier.Seed(t), func(c *testCluster) {
		for _, ec := range []conf.EC{{After: time.Hour}, {After: time.Second}, {After: time.Second, Rate: 100 << 20}} {
			m := c.newMachine()
			m.conf.EC.After, m.conf.EC.Rate = ec.After, ec.Rate
			for i := range 7 {
				dir := fmt.Sprint(m.conf.Node.Disks[0], i)
				c.must(errors.Join(m.store.mkdirDurably(dir), os.MkdirAll(dir, 0o700)))
				m.conf.Node.Disks = append(m.conf.Node.Disks, dir)
			}
			c.machines = append(c.machines, m)
			m.start()
		}
		leader, helper, limited := c.machines[0], c.machines[1], c.machines[2]
		c.must(leader.node.Backend().Init(c.ctx(), api.InitRequest{Name: "test"}))
		c.must(helper.joinThrough(leader))
		c.must(limited.joinThrough(leader))
		c.awaitWell()
		c.retry("class set", func() error {
			return errOf(leader.node.Backend().SetClass(c.ctx(), api.Class{Path: "/main", Code: "2+1"}))
		})
		c.clients = c.lan.Boot(clientAddr)
		c.load = &workload{c: c, cancel: func() {}}
		nfs, err := client.Dial(c.ctx(), netip.AddrPortFrom(leader.addr, nfsPort).String(), client.Options{Slots: 2, Dial: c.clients.Dial})
		c.must(err)
		defer nfs.Close(c.ctx())
		root, err := nfs.Walk(c.ctx(), "/main")
		c.must(err)
		k := filler{c: c, nfs: nfs, root: root}
		f := k.create("f")
		for n := range blobs {
			c.must(k.write(f, n, proto.FileSync)())
		}
		time.Sleep(100 * time.Second)
		encodedBy := func(m *machine) (n uint64) {
			for _, s := range m.node.Backend().LocalStatus().Recoding {
				n += s.Blobs
			}
			return n
		}
		if n := encodedBy(helper); n < blobs/6 || n > blobs/2 {
			c.fail("the helper has encoded %d of %d blobs", n, blobs)
		}
		if n := encodedBy(limited); n != 0 {
			c.fail("the node with a set rate has encoded %d blobs", n)
		}
	})
}
