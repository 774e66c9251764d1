package faulttest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

const (
	chunkSize     = 124 << 10
	chunksPerFile = 8
	// filledSegment holds four chunks with their headers.
	filledSegment = 4*(chunkSize+segment.Align) + 3*segment.Align
)

// A hardware describes a cluster of small disks and its data.
type hardware struct {
	nodes, disks int    // disks of each node
	size         uint64 // bytes of the smallest disk; the others are up to a quarter larger
	equal        bool   // all disks have the smallest size
	firstExtra   uint64 // bytes by which each disk of the first node is larger
	marks        blob.Marks
	fill         float64     // the mean at the start, in percent
	classes      []api.Class // one for each volume
	patient      bool        // repair, encoding and the routine search for orphans wait for an hour
}

// A filledCluster is a cluster whose disks hold known data. It has three oracles:
//
//   - Nothing readable becomes unreadable (checkReadable).
//   - Whatever fits is repaired (awaitRepair).
//   - Clients can write unless repair may take their space (step).
type filledCluster struct {
	*testCluster
	hardware
	home   *machine // serves the client, and never stops
	nfs    *client.Client
	drives []*drive
	roots  []client.FH    // of each volume
	probes []*client.File // one in each volume, which step overwrites
	chunks []*chunk
	filled uint64 // bytes that writeUntilFull has written
	// reserveOpen is set once repair may take the clients' last space: for endangered data, or for a removed disk.
	reserveOpen bool
}

// A drive is a disk of a filled cluster.
type drive struct {
	*bay
	id cluster.StoreID
	m  *machine
}

func (d *drive) works() bool { return d.m.node != nil && !d.dead.Load() }

// A chunk is a part of a file that is one blob.
type chunk struct {
	volume int // indexes filledCluster.roots
	name   string
	fh     client.FH
	off    uint64
	lost   bool // faults have destroyed every copy
}

func (k *chunk) String() string { return fmt.Sprintf("<v%d/%s at %d>", k.volume, k.name, k.off) }

func (k *chunk) content() []byte {
	tag := []byte(k.String())
	return bytes.Repeat(tag, chunkSize/len(tag)+1)[:chunkSize]
}

// formFilled creates a cluster, which populate then fills.
func (c *testCluster) formFilled(h hardware) *filledCluster {
	f := &filledCluster{testCluster: c, hardware: h}
	c.options.secure, c.options.logLimit = false, true // encryption and frequent Raft snapshots would take most of the time
	c.collect = collect.Pace{Garbage: time.Second, Orphans: 200 * time.Millisecond, Rest: 10 * time.Second, Soon: 2 * time.Second}
	if h.patient {
		c.collect.Garbage, c.collect.Rest = 10*time.Second, time.Hour
	}
	c.tune = h.apply
	for range h.nodes {
		f.addMachine()
	}
	f.home = c.pick(c.except(c.initialize()))
	c.clients = c.lan.Boot(clientAddr)
	c.load = &workload{c: c, cancel: func() {}}
	c.await(f.identifyDrives)
	var err error
	f.nfs, err = client.Dial(c.ctx(), netip.AddrPortFrom(f.home.addr, nfsPort).String(), client.Options{Slots: chunksPerFile, Dial: c.clients.Dial, NoRetry: true})
	c.must(err)
	return f
}

func (h hardware) apply(cfg *conf.Config) {
	prefix := cfg.Node.Disks[0]
	cfg.Node.Disks = nil
	for i := range h.disks {
		cfg.Node.Disks = append(cfg.Node.Disks, fmt.Sprint(prefix, i))
	}
	cfg.Store.SegmentSize, cfg.Store.FreeDelay = filledSegment, time.Second
	cfg.Store.HighWater, cfg.Repair.HighWater = conf.Percent(h.marks.Data), conf.Percent(h.marks.Upkeep)
	cfg.Repair.After, cfg.Repair.Rate = 8*time.Second, conf.Size(h.size/16) // a repair takes several seconds
	cfg.Pack.Every, cfg.EC.After, cfg.EC.Every = time.Hour, time.Second, time.Second
	if h.patient {
		cfg.Repair.After, cfg.EC.After = time.Hour, time.Hour
	}
}

func (f *filledCluster) addMachine() {
	m := f.newMachine()
	m.store.bays = map[string]*bay{}
	for _, dir := range m.conf.Node.Disks {
		b := &bay{dir: dir, size: uint64(m.conf.Store.Reserve) + f.size}
		if !f.equal {
			b.size += f.rng.Uint64N(f.size / 4)
		}
		if len(f.machines) == 0 {
			b.size += f.firstExtra
		}
		m.store.bays[dir] = b
		f.drives = append(f.drives, &drive{bay: b, m: m})
	}
	f.machines = append(f.machines, m)
	m.start()
}

func (f *filledCluster) identifyDrives() (pending string) {
	for _, d := range f.drives {
		stores := d.m.node.Backend().LocalStatus().Cluster.Stores
		i := slices.IndexFunc(stores, func(s member.StoreStatus) bool { return s.Path == d.dir })
		if i < 0 {
			return d.dir + " has no number"
		}
		d.id = stores[i].ID
	}
	return ""
}

func (f *filledCluster) drive(id cluster.StoreID) *drive {
	return f.drives[slices.IndexFunc(f.drives, func(d *drive) bool { return d.id == id })]
}

func (d *drive) capacity() uint64 { return d.size - uint64(d.m.conf.Store.Reserve) }

func (f *filledCluster) create(volume int, name string) *client.File {
	return filler{c: f.testCluster, nfs: f.nfs, root: f.roots[volume]}.create(name)
}

func (f *filledCluster) addVolume(class api.Class) {
	name, admin := fmt.Sprint("v", len(f.roots)), f.home.node.Backend()
	class.Path = "/" + name
	f.must(errOf(admin.CreateVolume(f.ctx(), api.Volume{Name: name})))
	f.retry("class set", func() error { return errOf(admin.SetClass(f.ctx(), class)) })
	root, err := f.nfs.Walk(f.ctx(), class.Path)
	f.must(err)
	f.roots = append(f.roots, root)
	f.probes = append(f.probes, f.create(len(f.probes), "probe"))
}

// populate creates the volumes, and writes to them in turn until the disks have their starting fill.
func (f *filledCluster) populate() {
	for _, class := range f.classes {
		f.addVolume(class)
	}
	for n := 0; f.meanFill() < f.fill; time.Sleep(3 * time.Second) { // encoding frees space meanwhile
		for ; f.meanFill() < f.fill; n++ {
			f.writeFile(n%len(f.roots), fmt.Sprint("f", n))
			time.Sleep(time.Duration(f.meanFill()) * time.Millisecond) // the heartbeats must keep up with disks this small
		}
	}
	f.noteFills()
}

// writeFile leaves a gap after each chunk, because the server would join adjacent ones into a larger blob.
func (f *filledCluster) writeFile(volume int, name string) {
	file := f.create(volume, name)
	var writes sync.WaitGroup
	var chunks [chunksPerFile]chunk
	var errs [chunksPerFile]error
	ctx := f.ctx()
	write := func(k *chunk) error { return errOf(file.Write(ctx, k.off, k.content(), proto.FileSync)) }
	for i := range chunks {
		chunks[i] = chunk{volume: volume, name: name, fh: file.FH(), off: uint64(i) * 2 * chunkSize}
		writes.Go(func() { errs[i] = write(&chunks[i]) })
	}
	writes.Wait()
	for i := range chunks {
		if errs[i] != nil {
			f.retry("a write below the starting fill", func() error { return write(&chunks[i]) })
		}
		f.chunks = append(f.chunks, &chunks[i])
	}
	f.must(file.Close(ctx))
}

// A sizedSet is a replica set that holds blobs.
type sizedSet struct {
	volume.ReplicaSet
	volume string
	bytes  uint64 // on each member, with the headers
}

// sets returns the sets of all volumes. The final check compares their sizes with their blobs.
func (f *filledCluster) sets() (sets []sizedSet) {
	for _, v := range f.home.node.Member().Volumes() {
		sizes := v.View().SetSizes()
		for _, s := range v.View().ReplicaSets() {
			if size := sizes[s.ID]; size.Blobs > 0 {
				sets = append(sets, sizedSet{ReplicaSet: s, volume: v.Name(), bytes: size.Bytes + size.Blobs*segment.Align})
			}
		}
	}
	return sets
}

// needed returns the bytes of segments that each disk needs for its sets. Leftover copies do not count.
func needed(sets []sizedSet) map[cluster.StoreID]uint64 {
	bytes := map[cluster.StoreID]uint64{}
	for _, s := range sets {
		for _, id := range s.Members {
			bytes[id] += s.bytes * filledSegment / (filledSegment - 3*segment.Align)
		}
	}
	return bytes
}

// meanFill returns the percentage of all disks that the data needs.
func (f *filledCluster) meanFill() float64 {
	var used, capacity uint64
	bytes := needed(f.sets())
	for _, d := range f.drives {
		used += bytes[d.id]
		capacity += d.capacity()
	}
	return 100 * float64(used) / float64(capacity)
}

func (f *filledCluster) noteFills() {
	f.t.Helper()
	var fills []string
	bytes := needed(f.sets())
	for _, s := range f.home.node.Member().Status().Stores {
		if d := f.drive(s.ID); d.works() {
			fills = append(fills, fmt.Sprintf("%s/%d:%d/%d", s.Node, s.ID, 100*bytes[s.ID]/d.capacity(), 100-100*s.Free/d.capacity()))
		}
	}
	f.note("the percentages of the disks that are needed/taken are %s", fills)
}

// step lets a second pass, and writes to one volume.
func (f *filledCluster) step() {
	time.Sleep(time.Second)
	probe := f.probes[f.rng.IntN(len(f.probes))]
	err := f.outlastDelays(func() error { return errOf(probe.Write(f.ctx(), 0, make([]byte, cluster.MaxInline+1), proto.FileSync)) })
	excused := f.reserveOpen && errors.Is(err, proto.ErrNospc)
	if err != nil && !excused {
		f.noteFills()
		f.fail("a client cannot write during the repair: %v", err)
	}
}

// awaitWriting is await with a client that writes.
func (f *filledCluster) awaitWriting(pending func() string) {
	f.t.Helper()
	defer f.noteFills()
	f.await(func() string {
		f.step()
		return pending()
	})
}

// working returns the members of a set that work, and how many members it lacks.
func (f *filledCluster) working(s sizedSet) (members []*drive, lacks int) {
	for _, id := range s.Members {
		if d := f.drive(id); d.works() {
			members = append(members, d)
		}
	}
	return members, max(int(s.Copies), s.Code.Shards()) - len(members)
}

// lacking returns the bytes that repair has yet to copy.
func (f *filledCluster) lacking() (bytes uint64) {
	for _, s := range f.sets() {
		_, lacks := f.working(s)
		bytes += uint64(lacks) * s.bytes
	}
	return bytes
}

// awaitRepairBegun waits until repair has done a part of its work.
func (f *filledCluster) awaitRepairBegun() {
	before := f.lacking()
	f.await(func() string {
		if f.lacking() > before*9/10 {
			return "repair has not begun"
		}
		return ""
	})
}

// awaitRepair waits until no set that lacks a member fits on a disk of another node. A set may take the space up to two
// points below the clients' watermark, or up to the repair watermark if one more failure would lose it. If the repair
// cannot finish, it must leave the clients a ninth of their share instead.
func (f *filledCluster) awaitRepair() {
	f.t.Helper()
	f.awaitWriting(func() string {
		sets := f.sets()
		used := needed(sets)
		for _, s := range f.home.node.Member().Status().Stores { // segments waste space, but leftovers are no excuse
			leftovers := s.Used - min(s.Used, used[s.ID])
			used[s.ID] = max(used[s.ID], s.Capacity-s.Free-leftovers)
		}
		ordinary := uint64(f.marks.Data) - 2
		if f.lacking() > f.roomBelow(ordinary, used) {
			ordinary = uint64(f.marks.Data) * 8 / 9
		}
		for _, s := range sets {
			members, lacks := f.working(s)
			mark := ordinary
			if len(members) == s.Code.Takes() {
				mark = uint64(f.marks.Upkeep)
			}
			for _, d := range f.drives {
				apart := !slices.ContainsFunc(members, func(o *drive) bool { return o.m == d.m })
				fits := used[d.id]+s.bytes+partlyUsed <= d.capacity()*mark/100
				if lacks > 0 && d.works() && apart && fits {
					return fmt.Sprintf("the set %+v is not repaired, although it fits on disk %d", s, d.id)
				}
			}
		}
		return ""
	})
	f.note("%d KiB do not fit", f.lacking()>>10)
}

// roomBelow returns the bytes that the working disks can take until they are filled to a percentage.
func (f *filledCluster) roomBelow(percent uint64, used map[cluster.StoreID]uint64) (room uint64) {
	for _, d := range f.drives {
		if most := d.capacity() * percent / 100; d.works() {
			room += most - min(most, used[d.id])
		}
	}
	return room
}

// partlyUsed allows for the segments of a disk that are not full.
const partlyUsed = 4 * filledSegment

// awaitWholeRepair waits until every set has all its members.
func (f *filledCluster) awaitWholeRepair() {
	f.t.Helper()
	f.awaitWriting(func() string {
		if n := f.lacking(); n > 0 {
			return fmt.Sprintf("%d KiB are not repaired", n>>10)
		}
		return ""
	})
}

func (f *filledCluster) breakDrive(d *drive) {
	f.note("disk %d of %s dies", d.id, d.m)
	d.dead.Store(true)
}

func (f *filledCluster) removeDrive(d *drive) {
	f.note("remove disk %d", d.id)
	f.reserveOpen = true
	d.m.conf.Node.Disks = slices.DeleteFunc(slices.Clone(d.m.conf.Node.Disks), func(dir string) bool { return dir == d.dir })
	f.retry("disk remove", func() error {
		return errOf(f.home.node.Backend().RemoveDisk(f.ctx(), api.DiskRequest{Store: d.id, Force: true}))
	})
}

// holders returns the members of the set that a chunk is in.
func (f *filledCluster) holders(k *chunk) (drives []*drive) {
	volumes := f.home.node.Member().Volumes()
	view := volumes[slices.IndexFunc(volumes, func(v *member.Volume) bool { return v.Name() == fmt.Sprint("v", k.volume) })].View()
	entry, _ := view.Lookup(cluster.RootIno, k.name)
	view.Extents(entry.Ino, k.off, k.off+1, func(e *volume.Extent) bool {
		b, _ := view.Blob(e.Blob)
		_, set, _ := view.Home(b.Stored)
		for _, id := range set.Members {
			drives = append(drives, f.drive(id))
		}
		return false
	})
	return drives
}

// chunksOn returns n random chunks of a volume that have a copy on a matching drive.
func (f *filledCluster) chunksOn(match func(*drive) bool, volume, n int) (found []*chunk) {
	for _, k := range shuffled(f.rng, f.chunks) {
		if len(found) < n && k.volume == volume && slices.ContainsFunc(f.holders(k), match) {
			found = append(found, k)
		}
	}
	if len(found) < n {
		f.fail("only %d chunks of volume %d are on the chosen disks", len(found), volume)
	}
	return found
}

// spoil gives up to n of a replicated chunk's copies on working members a bad block.
func (f *filledCluster) spoil(k *chunk, n int) {
	synctest.Wait()
	for _, d := range f.holders(k) {
		if n > 0 && d.works() {
			f.note("the copy of %s on disk %d gets a bad block", k, d.id)
			f.must(d.spoil(k.content()))
			n--
		}
	}
}

// spoil damages data in each segment that has it.
func (d *drive) spoil(data []byte) error {
	names, err := d.m.store.mem.List(d.dir)
	if err != nil {
		return err
	}
	found := false
	for _, name := range names {
		if !strings.HasPrefix(name, "seg-") {
			continue
		}
		file, err := d.m.store.mem.OpenReadWrite(filepath.Join(d.dir, name), vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		content, err := io.ReadAll(file)
		if at := bytes.LastIndex(content, data); at >= 0 {
			found = true
			_, err = file.WriteAt([]byte("bad block"), int64(at))
		}
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	if !found {
		return fmt.Errorf("disk %d lacks copies of its blobs", d.id)
	}
	return nil
}

// read reads a chunk once, and compares it.
func (f *filledCluster) read(k *chunk) error {
	data, err := calls4{f.nfs}.read(f.ctx(), target{fh: k.fh}, k.off, chunkSize)
	if err == nil && !bytes.Equal(data, k.content()) {
		f.fail("%s has bytes that differ from those written", k)
	}
	return err
}

// checkReadable reads all chunks. Those that are lost must fail with EIO, and no other. Call it only once
// in a scenario, because the node caches what it has read.
func (f *filledCluster) checkReadable() {
	f.t.Helper()
	for _, k := range f.chunks {
		err := f.outlastDelays(func() error { return f.read(k) })
		if k.lost {
			f.wantResult(fmt.Sprint("a read of the lost ", k), err, proto.ErrIO)
		} else if err != nil {
			f.fail("acknowledged data is unreadable: %s: %v", k, err)
		}
	}
}

// makeRoom empties the files with lost chunks and half of the others, so that the cluster can become well.
// Removed files would keep their space after a crash.
func (f *filledCluster) makeRoom() {
	for i, file := range slices.Collect(slices.Chunk(f.chunks, chunksPerFile)) {
		if i%4 < 2 || slices.ContainsFunc(file, func(k *chunk) bool { return k.lost }) {
			f.must(f.create(file[0].volume, file[0].name).Truncate(f.ctx(), 0))
		}
	}
}
