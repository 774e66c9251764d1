package replication

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/blob"
)

// filled returns the disks of equal nodes. Each has 100 GiB, of which percent are used.
func filled(nodes, disks int, class cluster.DiskClass, percent uint64) (stores []member.StoreView) {
	for i := range nodes * disks {
		stores = append(stores, member.StoreView{
			Node: cluster.NodeID(fmt.Sprint("n", 1+i/disks)), Up: true, Disk: class, Capacity: 100 << 30, Used: percent << 30, Free: (100 - percent) << 30,
		})
	}
	return stores
}

// TestSpareProblems checks which losses health warns of with the default watermarks, and the amounts.
func TestSpareProblems(t *testing.T) {
	const hdd, ssd = cluster.HDD, cluster.SSD
	three, coded := []form{{copies: 3}}, []form{{copies: 1, code: cluster.Code{K: 4, M: 2}}}
	lacks := func(loss, amount string) string {
		return fmt.Sprintf("the loss of %s could not be repaired: %s GiB of space is missing on the other disks", loss, amount)
	}
	mixed := slices.Concat(filled(4, 1, ssd, 70), filled(4, 2, hdd, 10))
	with := func(s member.StoreView) []member.StoreView {
		s.Node, s.Capacity = "n5", s.Used+s.Free
		return append(filled(4, 1, hdd, 70), s)
	}
	for name, c := range map[string]struct {
		stores []member.StoreView
		stored []form
		want   []string
	}{
		"four nodes fit":     {filled(4, 5, hdd, 69), three, nil},
		"four nodes":         {filled(4, 5, hdd, 70), three, []string{lacks("node n1", "20")}},
		"ten nodes fit":      {filled(10, 5, hdd, 82), three, nil},
		"ten nodes":          {filled(10, 5, hdd, 83), three, []string{lacks("node n1", "10")}},
		"too few nodes":      {filled(3, 2, hdd, 75), three, nil},
		"a disk":             {filled(3, 2, hdd, 85), three, []string{lacks("disk 1", "30")}},
		"too few disks":      {filled(3, 1, hdd, 90), three, nil},
		"no redundancy":      {filled(4, 1, hdd, 90), []form{{copies: 1}}, nil},
		"too few for a code": {filled(6, 1, hdd, 90), coded, nil},
		"a code":             {filled(4, 2, hdd, 70), coded, []string{lacks("node n1", "8.0")}},
		"any class":          {mixed, three, nil},
		"one class":          {mixed, []form{{copies: 3}, {copies: 3, disk: ssd}}, []string{lacks("node n1", "4.0") + " of class ssd"}},
		"the only class":     {filled(4, 1, ssd, 70), []form{{copies: 3}, {copies: 3, disk: ssd}}, []string{lacks("node n1", "4.0")}},
		"a large disk":       {with(member.StoreView{Used: 120 << 30, Free: 80 << 30}), three, []string{lacks("disk 5", "16"), lacks("node n5", "32")}},
		"a draining disk":    {with(member.StoreView{Draining: true, Free: 100 << 30}), three, []string{lacks("node n1", "4.0")}},
		"a removed disk":     {with(member.StoreView{Removed: true, Lost: true, Free: 100 << 30}), three, []string{lacks("node n1", "4.0")}},
		"during a repair":    {with(member.StoreView{Lost: true, Used: 100 << 30}), three, nil},
	} {
		for i := range c.stores {
			c.stores[i].ID = cluster.StoreID(i + 1)
		}
		got := spareProblems(c.stores, c.stored, blob.Marks{Data: 92, Upkeep: 96}).Texts()
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
