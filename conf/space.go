package conf

import (
	"fmt"
	"strconv"
	"time"

	"github.com/hawserfs/hawser/internal/parse"
)

// A Percent is a part of a whole, written with its sign: 92%.
type Percent uint64

// ParsePercent reads a percentage of 0 to 100. The sign may be left out.
func ParsePercent(s string) (Percent, error) {
	n, err := parse.Percent(s)
	if err != nil {
		return 0, fmt.Errorf("invalid percentage %q: %w", s, err)
	}
	return Percent(n), nil
}

// String returns the percentage with its sign.
func (p Percent) String() string { return strconv.Itoa(int(p)) + "%" }

// Store says how blobs are kept on the node's disks.
type Store struct {
	SegmentSize Size          `conf:"segment_size" desc:"size of a segment file" min:"16MiB" max:"4GiB"`
	Reserve     Size          `conf:"reserve" desc:"space on each disk that hawser leaves free, so that deleting always works; a disk's capacity is what is left" min:"16MiB" max:"1TiB"`
	HighWater   Percent       `conf:"high_water" desc:"how full a disk may become, of its capacity, by what clients write: beyond it, writing is answered with ENOSPC, and everything else goes on" min:"10%" max:"100%"`
	FreeDelay   time.Duration `conf:"free_delay" desc:"how long blobs that no file uses any more are kept for readers under way" min:"0s" max:"24h"`
}
