package faulttest

import (
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestCounts checks how much work the nodes do for common operations.
func TestCounts(t *testing.T) {
	scenario(t, "reads-beside-creates", testtier.Seed(t), countReadsBesideCreates)
	scenario(t, "commits", testtier.Seed(t), countCommits)
}

// startCounting forms a cluster without a workload, and returns the followers of its volume.
func startCounting(c *testCluster) []*machine {
	c.options = options{}
	c.found(3)
	c.clients = c.lan.Boot(netip.MustParseAddr("10.0.0.200"))
	c.load = &workload{c: c, cancel: func() {}}
	return c.except(c.leader(mainVolume))
}

// mountNewDirectory returns a client of a node's own address, and a new directory.
func mountNewDirectory(c *testCluster, m *machine, name string) (*client.Client, client.FH) {
	nfs, err := client.Dial(c.ctx(), netip.AddrPortFrom(m.addr, nfsPort).String(), client.Options{Dial: c.clients.Dial})
	c.must(err)
	main, err := nfs.Walk(c.ctx(), "main")
	c.must(err)
	return nfs, c.load.mkdir(nfs, main, name)
}

// writeNewFile sends what Linux does for a program that opens a file with O_CREAT and O_TRUNC, writes and closes it.
func writeNewFile(c *testCluster, nfs *client.Client, dir client.FH, name string, size int) error {
	how := client.OpenHow{Access: proto.ShareAccessWrite, Create: true, Mode: proto.Unchecked, Set: client.SetAttr{Size: new(uint64(0))}}
	f, _, err := nfs.Open(c.ctx(), dir, name, &how)
	if err == nil && size > 0 {
		_, err = f.Write(c.ctx(), 0, make([]byte, size), proto.FileSync)
	}
	if err != nil {
		return err
	}
	return f.Close(c.ctx())
}

// countReadsBesideCreates reads files through one follower, while files are written in another
// directory through the second. At most one read in ten may ask the leader.
func countReadsBesideCreates(c *testCluster) {
	const files, reads, size = 10, 200, 4096
	followers := startCounting(c)
	reader, quiet := mountNewDirectory(c, followers[0], "quiet")
	defer reader.Abort()
	writer, busy := mountNewDirectory(c, followers[1], "busy")
	defer writer.Abort()
	for i := range files {
		c.must(writeNewFile(c, reader, quiet, fmt.Sprint(i), size))
	}

	var stop atomic.Bool
	var writing sync.WaitGroup
	var written int
	var failure error
	writing.Go(func() {
		for ; failure == nil && !stop.Load(); written++ {
			failure = writeNewFile(c, writer, busy, fmt.Sprint(written), size)
		}
	})
	defer stop.Store(true)

	replica, err := followers[0].node.Member().Replica(mainVolume)
	c.must(err)
	before := replica.Group.LeasedReads().Stats().Fallback
	for i := range reads {
		f, _, err := reader.Open(c.ctx(), quiet, fmt.Sprint(i%files), nil)
		c.must(err)
		c.must(errOf(f.ReadDiscard(c.ctx(), 0, size)))
		c.must(f.Close(c.ctx()))
	}
	questions := float64(replica.Group.LeasedReads().Stats().Fallback-before) / reads
	stop.Store(true)
	writing.Wait()
	c.must(failure)

	c.t.Logf("%.2f questions to the leader for each read, beside %d new files", questions, written)
	if written < reads/20 || questions > 0.1 {
		c.fail("a read asks the leader %.2f times beside %d new files; want at most 0.1 beside at least %d", questions, written, reads/20)
	}
}

// countCommits counts the commits of the volume for each new file that one program writes through a follower.
func countCommits(c *testCluster) {
	const files = 100
	follower := startCounting(c)[0]
	nfs, dir := mountNewDirectory(c, follower, "files")
	defer nfs.Abort()
	replica, err := c.leader(mainVolume).node.Member().Replica(mainVolume)
	c.must(err)
	for size, most := range map[int]float64{0: 1.3, 4096: 2.3} {
		before := replica.Group.Applied()
		for i := range files {
			c.must(writeNewFile(c, nfs, dir, fmt.Sprint(size, "-", i), size))
		}
		time.Sleep(time.Second) // the last closes follow
		commits := float64(replica.Group.Applied()-before) / files
		c.t.Logf("%.2f commits for a file of %d bytes", commits, size)
		if commits > most {
			c.fail("a file of %d bytes takes %.2f commits; want at most %.1f", size, commits, most)
		}
	}
}
