package faulttest

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestRackImpact forms clusters of some fixed and some random layouts, whose nodes join in a random order, and cuts off
// each rack in turn. Exactly those things must stop for a client that safe-to-stop has named, and health must agree.
// The wide tier runs only the smallest layout.
func TestRackImpact(t *testing.T) {
	if testtier.Full() {
		scenario(t, "maintenance", testtier.Seed(t), (*testCluster).maintainRack)
		scenario(t, "production", testtier.Seed(t), (*testCluster).runProductionDesign)
	}
	layouts := []string{"aab", "aaabbcc", "random1", "random2", "random3"}
	for _, layout := range testtier.Pick(layouts[:1], layouts) {
		scenario(t, layout, testtier.Seed(t), func(c *testCluster) {
			racks := strings.Split(layout, "")
			if strings.HasPrefix(layout, "random") {
				racks = []string{"a", "b"}
				for range 2 + c.rng.IntN(4) {
					racks = append(racks, string("aabccd"[c.rng.IntN(6)]))
				}
			}
			s := c.formRackSite(racks)
			s.addVolumes()
			slices.Sort(racks)
			for _, rack := range slices.Compact(racks) {
				s.cutAndCompare(rack)
			}
		})
	}
}

// maintainRack stops a rack for maintenance while clients work. A second rack must be refused meanwhile.
func (c *testCluster) maintainRack() {
	for _, rack := range "aabbc" {
		m := c.newMachine()
		m.conf.Node.Rack = string(rack)
		c.machines = append(c.machines, m)
		m.start()
	}
	c.serve(c.initialize())
	admin, rack := c.machines[4].node.Backend(), c.machines[:2]
	begun, err := admin.BeginMaintenance(c.ctx(), api.NodeMaintenanceRequest{Rack: "a", For: time.Hour})
	c.must(err)
	if fmt.Sprint(begun.Nodes) != "[n1 n2]" || strings.Contains(fmt.Sprint(begun.Warnings), "still") {
		c.fail("the maintenance has begun with %+v", begun)
	}
	for name, want := range map[string]string{"b": "[n1 n2] count as stopped", "z": "there is no rack"} {
		_, err := admin.BeginMaintenance(c.ctx(), api.NodeMaintenanceRequest{Rack: name, For: time.Hour})
		if !strings.Contains(fmt.Sprint(err), want) {
			c.fail("the maintenance of rack %s: got %v, want %q", name, err, want)
		}
	}
	for _, m := range rack {
		m.stop()
	}
	c.watch(time.Now(), watchFor, c.floatingClients(), "a rack is in maintenance")
	for _, m := range rack {
		c.must(admin.EndMaintenance(c.ctx(), m.String()))
	}
}

// A rackSite is a cluster with racks, a floating address, and volumes that hold one file each.
type rackSite struct {
	*testCluster
	volumes []string
}

const rackChunks = 6

var (
	rackAddress = netip.MustParseAddr("10.0.0.101")
	rackChunk   = bytes.Repeat([]byte("rack"), chunkSize/4)
)

// formRackSite starts a node with one or two disks for each element of racks.
func (c *testCluster) formRackSite(racks []string) *rackSite {
	c.options = options{logLimit: true} // a cache home could hide that data is unreadable
	c.collect = collect.Pace{Garbage: time.Second}
	c.rng.Shuffle(len(racks), func(i, j int) { racks[i], racks[j] = racks[j], racks[i] })
	for _, rack := range racks {
		m := c.newMachine()
		m.conf.Node.Rack = rack
		m.conf.Pack.Every, m.conf.EC.After, m.conf.EC.Every = time.Hour, time.Second, time.Second
		m.conf.Store.FreeDelay = time.Second
		m.conf.NFS.Delegations = "off" // the clients leave without returning any
		if c.rng.IntN(3) == 0 {
			m.conf.Node.Disks = append(m.conf.Node.Disks, m.conf.Node.Disks[0]+"2")
			m.wipeStore()
		}
		c.note("%s is in rack %s with %d disks", m, rack, len(m.conf.Node.Disks))
		c.machines = append(c.machines, m)
		m.start()
	}
	founder := c.initialize()
	c.clients = c.lan.Boot(clientAddr)
	c.load = &workload{c: c, cancel: func() {}}
	c.must(founder.node.Backend().AddAddress(c.ctx(), api.AddressRequest{Address: rackAddress.String() + "/24"}))
	return &rackSite{testCluster: c}
}

// addVolumes adds a volume with one copy, one with two, and one with the widest code and the highest min_copies.
func (s *rackSite) addVolumes() {
	m := s.machines[0]
	code := fmt.Sprintf("%d+1", len(s.machines)-1)
	for _, class := range []api.Class{{Path: "/main", Copies: 2}, {Path: "/single", Copies: 1}, {Path: "/coded", Code: code, MinCopies: new(uint8(3))}} {
		name := class.Path[1:]
		if name != "main" {
			s.must(errOf(m.node.Backend().CreateVolume(s.ctx(), api.Volume{Name: name})))
		}
		s.retry("class set", func() error { return errOf(m.node.Backend().SetClass(s.ctx(), class)) })
		s.retry("the first write", func() error { return s.visit(m.addr, name, writeRackFile) })
		s.volumes = append(s.volumes, name)
	}
}

// visit mounts a volume at an address, and gives some work a few seconds.
func (s *rackSite) visit(addr netip.Addr, volume string, work func(context.Context, *client.Client, client.FH) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	nfs, err := client.Dial(ctx, netip.AddrPortFrom(addr, nfsPort).String(), client.Options{Slots: 2, Dial: s.clients.Dial})
	if err != nil {
		return err
	}
	defer nfs.Abort()
	root, err := nfs.Walk(ctx, "/"+volume)
	if err != nil {
		return err
	}
	return work(ctx, nfs, root)
}

func writeRackFile(ctx context.Context, nfs *client.Client, root client.FH) error {
	file, err := nfs.CreateFile(ctx, root, "f", 0o666)
	if err != nil {
		return err
	}
	for i := range uint64(rackChunks) {
		if _, err := file.Write(ctx, i*chunkSize, rackChunk, proto.FileSync); err != nil {
			return err
		}
	}
	return file.Close(ctx)
}

func (s *rackSite) read(addr netip.Addr, volume string) error {
	return s.visit(addr, volume, func(ctx context.Context, nfs *client.Client, _ client.FH) error {
		fh, err := nfs.Walk(ctx, "/"+volume+"/f")
		if err != nil {
			return err
		}
		for i := range uint64(rackChunks) {
			data, err := calls4{nfs}.read(ctx, target{fh: fh}, i*chunkSize, chunkSize)
			if err != nil {
				return err
			}
			if !bytes.Equal(data, rackChunk) {
				s.fail("volume %s has bytes that differ from those written", volume)
			}
		}
		return nil
	})
}

// ask waits until the cluster has settled, and returns what safe-to-stop and health say about a rack.
func (s *rackSite) ask(m *machine, rack string) (answer, risks string) {
	s.awaitWell()
	time.Sleep(15 * time.Second) // votes move, data is encoded, and garbage is collected
	s.awaitWell()
	c, err := m.node.Backend().RackSafeToStop(s.ctx(), rack)
	s.must(err)
	namesRack := regexp.MustCompile(`whenever rack (\w or )*` + rack + ` `)
	own := slices.DeleteFunc(m.health().Risks, func(risk string) bool { return !namesRack.MatchString(risk) })
	s.note("without rack %s: %q; the risks are %q", rack, c.Reasons, own)
	return strings.Join(c.Reasons, "\n"), strings.Join(own, "\n")
}

func (s *rackSite) cutAndCompare(rack string) {
	inside := slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m.conf.Node.Rack != rack })
	outside := s.except(inside...)
	witness := s.pick(outside)
	witness.stop() // empties its cache
	witness.start()
	s.retry("address move", func() error {
		return witness.node.Backend().MoveAddress(s.ctx(), api.AddressRequest{Address: rackAddress.String(), Node: inside[0].String()})
	})
	answer, risks := s.ask(witness, rack)
	says := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(answer) }
	for reason, risk := range map[string]string{
		"group 0 would lose": "the whole cluster stops", "coded: .* unreadable": "coded is unreadable", "coded: writes": "coded wait", "main: writes": "main wait",
	} {
		if says(reason) != strings.Contains(risks, risk) {
			s.fail("health and safe-to-stop disagree about %q", reason)
		}
	}
	for _, a := range inside {
		for _, b := range outside {
			s.setLink(a, b, memnet.Lose)
			s.setLink(b, a, memnet.Lose)
		}
	}
	time.Sleep(15 * time.Second)
	s.checkOneProblem(witness, rack, len(inside))
	compare := func(what string, stops bool, err error) {
		if stops != (err != nil) {
			s.fail("without rack %s, %s ends with %v, but the answer was %q", rack, what, err, answer)
		}
	}
	noQuorum := says("would lose quorum")
	for _, v := range s.volumes {
		compare("a read of "+v, noQuorum || says(v+": .* unreadable"), s.read(witness.addr, v))
		compare("a write to "+v, noQuorum || says(v+": writes"), s.visit(witness.addr, v, writeRackFile))
	}
	if served := slices.Contains(outside, s.holder(rackAddress)); served == (noQuorum || says("address ")) {
		s.fail("without rack %s, the address is on %v, but the answer was %q", rack, s.holder(rackAddress), answer)
	}
	s.repairLinks()
	s.awaitWell()
	for _, v := range s.volumes { // so that the rack has data again
		s.retry("a write after the outage", func() error { return s.visit(s.pick(s.machines).addr, v, writeRackFile) })
	}
}

// checkOneProblem checks that a node reports the missing nodes of a rack as one problem that names the rack.
func (s *rackSite) checkOneProblem(m *machine, rack string, nodes int) {
	kinds := []problem.Kind{problem.RackDown, problem.NodeDown, problem.NodeUnreachable}
	found := slices.DeleteFunc(m.health().Details, func(p problem.Problem) bool { return !slices.Contains(kinds, p.Kind) })
	if len(found) != 1 || !strings.Contains(found[0].Text, "rack "+rack) || found.Has(problem.RackDown) != (nodes > 1) {
		s.fail("%s reports the loss of rack %s as %q", m, rack, found.Texts())
	}
}
