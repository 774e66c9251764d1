package faulttest

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/problem"
)

// productionRoles returns the roles of the nodes in each rack of the design in docs/hardware.md#twelve-nodes-in-three-racks, from its inventory.
func productionRoles() (racks [][][]string, _ error) {
	text, err := os.ReadFile("../../../../../conf/ansible/inventory.twelve.yaml")
	if err != nil {
		return nil, err
	}
	type host struct {
		Config struct{ Node struct{ Roles []string } } `yaml:"hawser_host_config"`
	}
	type rack struct{ Hosts map[string]host }
	var inventory struct {
		Hawser struct{ Children map[string]rack }
	}
	if err := yaml.Unmarshal(text, &inventory); err != nil {
		return nil, err
	}
	for _, name := range []string{"r1", "r2", "r3"} {
		hosts := inventory.Hawser.Children[name].Hosts
		if len(hosts) != 4 {
			return nil, fmt.Errorf("rack %s has %d nodes, want 4", name, len(hosts))
		}
		var roles [][]string
		for _, node := range slices.Sorted(maps.Keys(hosts)) {
			roles = append(roles, hosts[node].Config.Node.Roles)
		}
		slices.SortStableFunc(roles, func(a, b []string) int { return len(b) - len(a) }) // n9 comes before n10
		racks = append(racks, roles)
	}
	return racks, nil
}

// runProductionDesign forms the twelve nodes of that design, and powers each rack off in turn. Clients must
// keep reading and writing, and the addresses must spread evenly again when the rack returns.
func (c *testCluster) runProductionDesign() {
	c.options = options{secure: true} // without homes, because a cache home could hide that data is unreadable
	c.collect = collect.Pace{Garbage: time.Second}
	racks, err := productionRoles()
	c.must(err)
	for i, rack := range racks {
		for _, roles := range rack {
			m := c.newMachine()
			m.conf.Node.Rack = fmt.Sprint("r", i+1)
			m.conf.Node.Roles = roles
			m.conf.Addresses.Failback = conf.Default().Addresses.Failback
			m.conf.EC.After, m.conf.EC.Every = time.Second, time.Second
			m.conf.Store.FreeDelay = time.Second
			c.machines = append(c.machines, m)
			m.start()
		}
	}
	founder := c.initialize()
	c.serve(founder)
	s := &rackSite{testCluster: c}
	c.must(errOf(founder.node.Backend().CreateVolume(c.ctx(), api.Volume{Name: "datasets"})))
	c.retry("class set", func() error {
		return errOf(founder.node.Backend().SetClass(c.ctx(), api.Class{Path: "/datasets", Code: "4+2"}))
	})
	for i, rack := range racks {
		s.powerOffRack(c.machines[i*len(rack):][:len(rack)])
	}
}

// powerOffRack checks that the loss of a rack stops nothing, as safe-to-stop and health must have said.
func (s *rackSite) powerOffRack(inside []*machine) {
	rack := inside[0].conf.Node.Rack
	outside := withRole("nfs", s.except(inside...))
	writer, reader := outside[0], outside[1]
	s.retry("a coded write", func() error { return s.visit(writer.addr, "datasets", writeRackFile) })
	answer, risks := s.ask(reader, rack)
	if answer != "" || risks != "" {
		s.fail("without rack %s, safe-to-stop expects %q, and the risks are %q", rack, answer, risks)
	}
	for _, m := range inside {
		m.powerOff()
	}
	s.watch(time.Now(), watchFor, s.floatingClients(), "two racks are up")
	if r := reader.health(); !r.Details.Has(problem.RackDown) {
		s.fail("without rack %s, health reports %q", rack, r.Details.Texts())
	}
	s.must(s.read(reader.addr, "datasets"))
	s.must(s.visit(writer.addr, "datasets", writeRackFile))
	s.heal()
	s.await(s.unevenAddresses)
}

// unevenAddresses names a front-end that has not got its equal share of the floating addresses, or returns "".
func (c *testCluster) unevenAddresses() string {
	held := map[*machine]int{}
	for _, addr := range c.floating {
		held[c.holder(addr)]++
	}
	servers := c.servers()
	share := len(c.floating) / len(servers)
	i := slices.IndexFunc(servers, func(m *machine) bool { return held[m] != share })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("%s has %d addresses instead of %d", servers[i], held[servers[i]], share)
}
