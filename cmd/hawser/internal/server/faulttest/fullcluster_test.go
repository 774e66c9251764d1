package faulttest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestFullCluster loses disks and nodes of clusters whose disks are small, unequal and well filled. The wide
// tier runs only the first five scenarios.
func TestFullCluster(t *testing.T) {
	// A disk keeps at least one blob's size free, so the smaller disks need lower watermarks.
	tiny, small, defaults := blob.Marks{Data: 50, Upkeep: 60}, blob.Marks{Data: 80, Upkeep: 90}, blob.Marks{Data: 92, Upkeep: 96}
	two, three, coded := api.Class{Copies: 2}, api.Class{Copies: 3}, api.Class{Copies: 3, Code: "2+2"}
	all := []struct {
		name string
		play func(*filledCluster)
		hardware
	}{
		{"bad-blocks", (*filledCluster).awayWithBadBlocks, hardware{nodes: 3, disks: 2, size: 12 << 20, marks: tiny, fill: 12, classes: []api.Class{two}}},
		{"one-roomy-node", (*filledCluster).onlyOneNodeHasRoom, hardware{nodes: 3, disks: 2, size: 12 << 20, firstExtra: 60 << 20, marks: tiny, fill: 5, classes: []api.Class{two}}},
		{"node-returns", (*filledCluster).nodeReturnsEmpty, hardware{nodes: 4, disks: 2, size: 40 << 20, marks: small, fill: 34, classes: []api.Class{three, three, two}}},
		{"deleted-while-down", (*filledCluster).deleteWhileNodeIsDown, hardware{nodes: 3, disks: 1, size: 24 << 20, marks: tiny, fill: 5, classes: []api.Class{three}, equal: true, patient: true}},
		{"awaits-encoding", (*filledCluster).writeMoreThanCopiesFit, hardware{nodes: 3, disks: 1, size: 24 << 20, marks: tiny, fill: 5, classes: []api.Class{{Copies: 3, Code: "2+1"}}, patient: true}},
		{"node-of-three", (*filledCluster).nodeStaysDown, hardware{nodes: 3, disks: 2, size: 40 << 20, marks: small, fill: 65, classes: []api.Class{three, three}}},
		{"node-of-four", (*filledCluster).nodeStaysDown, hardware{nodes: 4, disks: 2, size: 40 << 20, marks: small, fill: 68, classes: []api.Class{three, three}}},
		{"lost-chunks", (*filledCluster).diskDiesWithBadBlocks, hardware{nodes: 4, disks: 2, size: 40 << 20, marks: small, fill: 60, classes: []api.Class{two, three}}},
		{"two-disks", (*filledCluster).secondDiskDies, hardware{nodes: 5, disks: 2, size: 40 << 20, marks: small, fill: 66, classes: []api.Class{three, three, coded}}},
		{"ninety", (*filledCluster).averageDiskDies, hardware{nodes: 4, disks: 5, size: 100 << 20, marks: defaults, fill: 89.5, classes: []api.Class{three, three}}},
		// The largest disk holds more than a twentieth of the data. With a fill of 89.5, its last set can find no disk with room.
		{"largest-disk", (*filledCluster).largestDiskDies, hardware{nodes: 4, disks: 5, size: 100 << 20, marks: defaults, fill: 88, classes: []api.Class{three, three}}},
	}
	for _, s := range testtier.Pick(all[:5], all) {
		scenario(t, s.name, testtier.Seed(t), func(c *testCluster) {
			f := c.formFilled(s.hardware)
			defer f.nfs.Abort()
			f.populate()
			s.play(f)
			f.checkReadable()
			f.makeRoom()
		})
	}
}

// awayWithBadBlocks has a node away that holds the only good copies of some chunks. Their other copies
// go bad before or after the repair. The former must not count as lost, and all must return with the node.
func (f *filledCluster) awayWithBadBlocks() {
	m := f.pick(f.except(f.home))
	chunks := f.chunksOn(func(d *drive) bool { return d.m == m }, 0, 4)
	early, late := chunks[:2], chunks[2:]
	m.powerOff()
	for _, k := range early {
		f.spoil(k, 1)
	}
	f.awaitWholeRepair()
	for range 3 { // the search for the stranded blobs runs meanwhile
		f.step()
	}
	for _, k := range early {
		if err := f.read(k); errors.Is(err, proto.ErrIO) || f.home.health().Details.Has(problem.DataLost) {
			f.fail("%s is called lost, although %s has a good copy", k, m)
		}
	}
	for _, k := range late {
		f.spoil(k, 2)
	}
	m.start()
	for range 10 { // the collector finds the leftovers before a reader finds the bad blocks
		f.step()
	}
	for _, k := range chunks {
		f.retry(fmt.Sprint("acknowledged data is unreadable: reading ", k), func() error { return f.read(k) })
	}
	f.scrubAll()
}

// onlyOneNodeHasRoom fills all nodes but the first, and then loses one of their disks. Neither repair nor
// the clients may put both copies on the first node, and health must name the data that has only one.
// A second disk then fails, whose sets have no room to move. Writers must get ENOSPC, although that disk is not removed.
func (f *filledCluster) onlyOneNodeHasRoom() {
	const size = chunkSize / 4 // less than closes a replica set, so that the writable sets hold data too
	roomy := f.machines[0]
	f.writeUntilFull(size)
	lost := f.drives[slices.IndexFunc(f.drives, func(d *drive) bool { return d.m != roomy && d.m != f.home })]
	f.breakDrive(lost)
	f.removeDrive(lost)
	for range 10 {
		f.step()
	}
	f.writeUntilFull(size)
	second := f.drives[slices.IndexFunc(f.drives, func(d *drive) bool { return d.m == lost.m && d != lost })]
	f.breakDrive(second)
	time.Sleep(30 * time.Second) // the writers forget that the disk was full
	f.writeUntilFull(size)
	second.dead.Store(false)
	for _, s := range f.sets() {
		if members, _ := f.working(s); len(members) == 2 && members[0].m == members[1].m {
			f.fail("the set %+v has both copies on %s", s, members[0].m)
		}
	}
	details := f.home.health().Details
	if f.lacking() == 0 || !details.Has(problem.DependsOnNode) {
		f.fail("%d KiB lack a copy, and health says %v", f.lacking()>>10, details)
	}
	f.must(f.probes[0].Truncate(f.ctx(), 0))
	f.must(f.create(0, "filler").Truncate(f.ctx(), 0))
}

// writeUntilFull extends the file "filler" of the first volume by size bytes at a time, until a write gets ENOSPC.
func (f *filledCluster) writeUntilFull(size uint64) {
	file := f.create(0, "filler")
	for err := error(nil); !errors.Is(err, proto.ErrNospc); f.filled += size {
		f.must(err)
		err = f.outlastDelays(func() error { return errOf(file.Write(f.ctx(), f.filled, make([]byte, size), proto.FileSync)) })
	}
}

// nodeReturnsEmpty has a node away until its data is repaired. Nothing may move back while balancing is
// paused. Afterwards the node must get its share and little more, and the moves must end although clients write.
func (f *filledCluster) nodeReturnsEmpty() {
	rebalance := func(pause bool) {
		f.retry("rebalance", func() error {
			return errOf(f.home.node.Backend().Rebalance(f.ctx(), api.RebalanceRequest{Stop: pause}))
		})
	}
	var sets []sizedSet
	var moved uint64
	noteMoves := func() { // the counters of copied would change with the leaders
		before := sets
		sets = f.sets()
		for _, s := range sets {
			hasMoved := func(old sizedSet) bool {
				return old.volume == s.volume && old.ID == s.ID && !slices.Equal(old.Members, s.Members)
			}
			if slices.ContainsFunc(before, hasMoved) {
				moved += s.bytes
			}
		}
	}
	movedIn := func(steps int) uint64 {
		before := moved
		for range steps {
			noteMoves()
			f.step()
		}
		return moved - before
	}
	rebalance(true)
	m := f.pick(f.except(f.home))
	m.powerOff()
	f.awaitWholeRepair()
	m.start()
	f.awaitWell()
	if movedIn(15) > 0 {
		f.fail("data has moved while balancing was paused")
	}
	rebalance(false)
	f.awaitWriting(func() string {
		noteMoves()
		var fills []uint64
		for _, s := range f.home.node.Member().Status().Stores {
			fills = append(fills, 1000-1000*s.Free/s.Capacity)
		}
		if slices.Max(fills)-slices.Min(fills) > 50 {
			return fmt.Sprintf("the disks are filled to %v thousandths", fills)
		}
		return ""
	})
	movedIn(30) // the last leftovers go
	var received uint64
	for id, bytes := range needed(f.sets()) {
		if f.drive(id).m == m {
			received += bytes
		}
	}
	f.note("%d KiB were moved for the node's %d KiB", moved>>10, received>>10)
	if moved > received*12/10 {
		f.fail("balancing has moved too much")
	}
	if movedIn(15) > 0 {
		f.fail("data has moved in an even cluster")
	}
}

// deleteWhileNodeIsDown frees the space of a full cluster during a node's reboot. After its return, writes must wait and succeed.
func (f *filledCluster) deleteWhileNodeIsDown() {
	f.writeUntilFull(chunkSize)
	time.Sleep(time.Minute) // the searches for orphans that follow the volume's creation end
	m := f.pick(slices.DeleteFunc(f.except(f.home), func(m *machine) bool { return m == f.leader(mainVolume+1) }))
	m.powerOff()
	f.retry("truncate", func() error { return f.create(0, "filler").Truncate(f.ctx(), 0) })
	time.Sleep(40 * time.Second) // the outlook of the surveys expires
	m.start()
	time.Sleep(time.Second) // the writers learn that its disk is up, and full
	f.step()
}

// writeMoreThanCopiesFit writes small blobs of a coded class until it gets ENOSPC. They must be encoded long before ec.after.
func (f *filledCluster) writeMoreThanCopiesFit() {
	f.writeUntilFull(chunkSize)
	if asCopies := f.size * 5 / 4 * uint64(f.marks.Data) / 100; f.filled < asCopies*5/4 {
		f.fail("only %d KiB were written, and up to %d KiB fit as copies", f.filled>>10, asCopies>>10)
	}
	f.must(f.create(0, "filler").Truncate(f.ctx(), 0))
}

// nodeStaysDown stops a node whose data does not fit on the others. Health must have warned of that, unless too few
// nodes remain anyway, and repair must leave the clients their space.
func (f *filledCluster) nodeStaysDown() {
	if warns := f.home.health().Details.Has(problem.NoSpareSpace); warns != (f.nodes > 3) {
		f.fail("health warns of missing space: %v", warns)
	}
	f.pick(f.except(f.home)).powerOff()
	f.awaitRepairBegun()
	f.awaitRepair()
	for range 12 {
		f.step()
	}
	f.noteFills()
	// The volumes' repairs must not add up to more than one would take.
	used := needed(f.sets())
	if room := f.roomBelow(uint64(f.marks.Data)-2, used); room < f.roomBelow(4, nil) {
		f.fail("a repair that cannot finish has left the clients only %d KiB", room>>10)
	}
}

// diskDiesWithBadBlocks loses some chunks with a disk. The leader crashes during the repair, and a disk that shared data
// with the first dies afterwards. No other chunk may be lost.
func (f *filledCluster) diskDiesWithBadBlocks() {
	k := f.chunksOn((*drive).works, 0, 1)[0]
	pair := f.holders(k)
	onFirst := func(d *drive) bool { return d == pair[0] }
	f.breakDrive(pair[0])
	f.spoil(k, 1)
	k.lost = true
	for _, k := range f.chunksOn(onFirst, 1, 2) {
		f.spoil(k, 1)
	}
	f.removeDrive(pair[0])
	f.awaitRepairBegun()
	f.crashLeader()
	f.awaitWholeRepair()
	f.scrubAll()
	f.breakDrive(pair[1])
	f.removeDrive(pair[1])
	f.awaitRepair()
}

// crashLeader restarts the node that repairs the first volume, or another node if the client depends on that one.
func (f *filledCluster) crashLeader() {
	m := f.leader(mainVolume + 1)
	if m == f.home {
		m = f.pick(f.except(f.home))
	}
	m.kill()
	f.step()
	m.start()
}

// scrubAll replaces the bad blocks that repair has not come across, and ends the reports of the others.
func (f *filledCluster) scrubAll() {
	summary, err := f.home.node.Backend().Scrub(f.ctx(), api.ScrubRequest{}, func(api.ScrubEvent) {})
	f.note("the scrub ends with %+v, %v", summary, err)
}

// secondDiskDies loses a disk during the repair of another, with which it shares data.
func (f *filledCluster) secondDiskDies() {
	if !slices.ContainsFunc(f.sets(), func(s sizedSet) bool { return !s.Code.IsZero() }) {
		f.fail("no data is encoded")
	}
	pair := f.holders(f.chunksOn((*drive).works, 0, 1)[0])
	f.breakDrive(pair[0])
	f.awaitRepairBegun()
	f.breakDrive(pair[1])
	f.reserveOpen = true
	f.awaitRepair()
	f.removeDrive(pair[0])
	f.removeDrive(pair[1])
}

func bySize(a, b *drive) int { return cmp.Compare(a.size, b.size) }

func (f *filledCluster) largestDiskDies() { f.diskNeedsReserve(slices.MaxFunc(f.drives, bySize)) }

func (f *filledCluster) averageDiskDies() {
	sorted := slices.SortedStableFunc(slices.Values(f.drives), bySize)
	f.diskNeedsReserve(sorted[len(sorted)/2])
}

// diskNeedsReserve loses a disk whose data fits only above the clients' watermark. They must keep their space until the disk
// is removed. All data must then be repaired, and little of it copied twice.
func (f *filledCluster) diskNeedsReserve(d *drive) {
	f.breakDrive(d)
	lost, before := f.lacking(), f.copied()
	f.awaitRepairBegun()
	for range 8 {
		f.step()
	}
	f.awaitRepair()
	f.removeDrive(d)
	f.awaitWholeRepair()
	copied := f.copied() - before
	f.note("%d KiB were copied for %d KiB", copied>>10, lost>>10)
	if copied > lost*11/10 {
		f.fail("repair has copied too much")
	}
}

// copied returns the bytes that the present leaders have copied.
func (f *filledCluster) copied() (bytes uint64) {
	volumes, err := f.home.node.Backend().RepairStatus(f.ctx())
	f.must(err)
	for _, v := range volumes {
		bytes += v.Status.Totals.Bytes
	}
	return bytes
}
