package faulttest

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestCounts checks how much work the nodes do for common operations.
func TestCounts(t *testing.T) {
	scenario(t, "reads-beside-creates", testtier.Seed(t), countReadsBesideCreates)
	scenario(t, "reads-beside-renames", testtier.Seed(t), countReadsBesideRenames)
	scenario(t, "reads-beside-locks", testtier.Seed(t), countReadsBesideLocks)
	scenario(t, "deletes", testtier.Seed(t), countDeletes)
	scenario(t, "refusals", testtier.Seed(t), countRefusals)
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

// countReadsBesideCreates has the other client write new files.
func countReadsBesideCreates(c *testCluster) {
	countReadsBeside(c, func(nfs *client.Client, dir client.FH, i int) error {
		return writeNewFile(c, nfs, dir, fmt.Sprint(i), 4096)
	})
}

// countReadsBesideRenames has the other client replace a file by renaming a new one over it.
func countReadsBesideRenames(c *testCluster) {
	countReadsBeside(c, func(nfs *client.Client, dir client.FH, _ int) error {
		if err := writeNewFile(c, nfs, dir, "new", 0); err != nil {
			return err
		}
		_, _, err := nfs.Rename(c.ctx(), dir, "new", dir, "state")
		return err
	})
}

// countReadsBesideLocks has the other client lock and unlock a file.
func countReadsBesideLocks(c *testCluster) {
	var f *client.File
	countReadsBeside(c, func(nfs *client.Client, dir client.FH, _ int) (err error) {
		if f == nil {
			if f, err = nfs.CreateFile(c.ctx(), dir, "lock", 0o644); err != nil {
				return err
			}
		}
		first := client.Range{Type: proto.WriteLt, Length: 1}
		return errors.Join(f.Lock(c.ctx(), "owner", first), f.Unlock(c.ctx(), "owner", first))
	})
}

// countReadsBeside reads files through one follower, while change is repeated in another directory
// through the second. At most one read in ten may ask the leader.
func countReadsBeside(c *testCluster, change func(nfs *client.Client, dir client.FH, i int) error) {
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
			failure = change(writer, busy, written)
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

	c.t.Logf("%.2f questions to the leader for each read, beside %d changes", questions, written)
	if written < reads/20 || questions > 0.1 {
		c.fail("a read asks the leader %.2f times beside %d changes; want at most 0.1 beside at least %d", questions, written, reads/20)
	}
}

// countDeletes has four ranks on two followers look up and remove the files of their own directories,
// as mdtest does. A delete may take 1.15 commits and 0.2 questions to the leader.
func countDeletes(c *testCluster) {
	const ranks, files = 4, 75
	followers := startCounting(c)
	var deletes []func() error
	for rank := range ranks {
		nfs, dir := mountNewDirectory(c, followers[rank%2], fmt.Sprint(rank))
		defer nfs.Abort()
		for i := range files {
			c.must(writeNewFile(c, nfs, dir, fmt.Sprint(i), 0))
		}
		deletes = append(deletes, func() (err error) {
			for i := 0; i < files && err == nil; i++ {
				_, _, lookupErr := nfs.Lookup(c.ctx(), dir, fmt.Sprint(i))
				err = errors.Join(lookupErr, errOf(nfs.Remove(c.ctx(), dir, fmt.Sprint(i))))
			}
			return err
		})
	}
	time.Sleep(time.Second) // the last closes follow
	commits, questions := measure(c, ranks*files, func() {
		var running errgroup.Group
		for _, work := range deletes {
			running.Go(work)
		}
		c.must(running.Wait())
	})
	if commits > 1.15 || questions > 0.2 {
		c.fail("a delete takes %.2f commits and %.2f questions; want at most 1.15 and 0.2", commits, questions)
	}
}

// countRefusals repeats changes that fail through a follower. They may take 0.05 commits each.
func countRefusals(c *testCluster) {
	const rounds = 50
	nfs, dir := mountNewDirectory(c, startCounting(c)[0], "files")
	defer nfs.Abort()
	c.load.mkdir(nfs, dir, "taken")
	commits, _ := measure(c, 2*rounds, func() {
		for range rounds {
			_, taken := nfs.Mkdir(c.ctx(), dir, "taken", 0o755)
			_, missing := nfs.Remove(c.ctx(), dir, "missing")
			if !errors.Is(taken, proto.ErrExist) || !errors.Is(missing, proto.ErrNoent) {
				c.fail("got %v and %v, want EXIST and NOENT", taken, missing)
			}
		}
	})
	if commits > 0.05 {
		c.fail("a refused change takes %.2f commits; want at most 0.05", commits)
	}
}

// measure returns the volume's commits, and the questions to its leader, for each of the n operations of work.
func measure(c *testCluster, n float64, work func()) (commits, questions float64) {
	totals := func() (applied, asked uint64) {
		for _, m := range c.machines {
			replica, err := m.node.Member().Replica(mainVolume)
			c.must(err)
			applied = max(applied, replica.Group.Applied())
			asked += replica.Group.LeasedReads().Stats().Fallback
		}
		return applied, asked
	}
	appliedBefore, askedBefore := totals()
	work()
	applied, asked := totals()
	commits, questions = float64(applied-appliedBefore)/n, float64(asked-askedBefore)/n
	c.t.Logf("%.2f commits and %.2f questions to the leader for each operation", commits, questions)
	return commits, questions
}

// countCommits counts the commits of the volume for each new file that one program writes through a follower.
func countCommits(c *testCluster) {
	const files = 100
	follower := startCounting(c)[0]
	nfs, dir := mountNewDirectory(c, follower, "files")
	defer nfs.Abort()
	replica, err := c.leader(mainVolume).node.Member().Replica(mainVolume)
	c.must(err)
	for size, most := range map[int]float64{0: 1.2, 4096: 2.2} {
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
