package conf

import "time"

// Repair says how data comes back to its full number of copies, and how it is
// moved when disks are emptied or evened out.
type Repair struct {
	After    time.Duration `conf:"after" desc:"time a node or disk may be unavailable before its data is re-replicated" min:"1s" max:"720h"`
	Rate     Size          `conf:"rate" kind:"rate" desc:"inbound limit per node, in bytes per second; throttled further when clients compete for resources, unless one more failure would lose data" min:"1MiB" max:"100GiB"`
	Parallel int           `conf:"parallel" desc:"replica sets moved concurrently per volume; the volume leader's value applies" min:"1" max:"64"`
	// What is between store.high_water and this is kept for repair.
	HighWater Percent `conf:"high_water" desc:"disk usage limit for repair and other background work; at least store.high_water" min:"10%" max:"100%"`
}

// defaultRepair moves a terabyte in less than three hours into each node.
func defaultRepair() Repair {
	return Repair{After: 10 * time.Minute, Rate: 100 << 20, Parallel: 4, HighWater: 96}
}
