package conf

import (
	"strconv"
	"time"
)

// A Percent is a percentage, written as in 92%.
type Percent uint64

// String returns the percentage with its sign.
func (p Percent) String() string { return strconv.Itoa(int(p)) + "%" }

// Store configures the blob stores on the node's disks.
type Store struct {
	SegmentSize Size          `conf:"segment_size" desc:"size of the segment files of a new disk; a disk with room for fewer than eight gets smaller ones" min:"16MiB" max:"4GiB"`
	Reserve     Size          `conf:"reserve" desc:"space kept free on each disk so that deletion always works; not counted as capacity" min:"16MiB" max:"1TiB"`
	HighWater   Percent       `conf:"high_water" reload:"true" desc:"disk usage above which client writes fail with ENOSPC" min:"10%" max:"100%"`
	WarnMargin  Percent       `conf:"warn_margin" reload:"true" desc:"percentage points below store.high_water at which health warns of a filling data disk or node.data; no warning with 0%, or if store.high_water is 100%" min:"0%" max:"50%"`
	FreeDelay   time.Duration `conf:"free_delay" desc:"time that unreferenced blobs are kept for in-flight reads" min:"0s" max:"24h"`

	RequireHoles bool `conf:"require_holes" reload:"true" desc:"refuse a new disk on a file system that does not free the space of holes, such as Btrfs"`
}
