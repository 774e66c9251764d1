package conf

import "time"

// Repair configures re-replication, and the moves that drain and rebalance disks.
type Repair struct {
	After    time.Duration `conf:"after" reload:"true" desc:"time a node or disk may be unavailable before its data is re-replicated, and a node's votes move" min:"1s" max:"720h"`
	Rate     Size          `conf:"rate" reload:"true" kind:"rate" desc:"inbound limit per node, in bytes per second; throttled further when clients compete for resources, unless one more failure would lose data; 0: 200MiB for each SSD of the node, up to 1500MiB, and 25MiB for each other disk, but at least 100MiB, of which one disk takes up to 200MiB" auto:"true" min:"1MiB" max:"100GiB"`
	Parallel int           `conf:"parallel" reload:"true" desc:"replica sets moved concurrently per volume; the volume leader's value applies; 0: as many as the disks admit" auto:"true" min:"1" max:"64"`
	// The space between store.high_water and HighWater is reserved for repair.
	HighWater Percent `conf:"high_water" reload:"true" desc:"disk usage limit for repair and other background work; at least store.high_water" min:"10%" max:"100%"`
}

// defaultRepair returns settings with which the speed of repair follows the number of disks.
func defaultRepair() Repair {
	return Repair{After: 10 * time.Minute, HighWater: 96}
}
