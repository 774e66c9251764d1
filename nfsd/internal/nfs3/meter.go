package nfs3

import (
	"time"

	"github.com/hawserfs/hawser/nfsd/internal/shared"
)

// A Meter records all procedures except NULL.
type Meter = shared.Meter[procNumber]

type procNumber uint32

func (p procNumber) String() string { return procedures[p].name }

var processStart = time.Now()

// monotonic is cheaper than time.Now, which also reads the wall clock.
func monotonic() time.Duration { return time.Since(processStart) }
