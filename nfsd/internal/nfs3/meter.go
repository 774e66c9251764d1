package nfs3

import (
	"time"

	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
)

// A Meter records all procedures except NULL.
type Meter = shared.Meter[procNumber]

type procNumber uint32

func (p procNumber) String() string { return procedures[p].name }

var processStart = time.Now()

// monotonic is cheaper than time.Now, which also reads the wall clock.
func monotonic() time.Duration { return time.Since(processStart) }

// trace describes the executed call in its trace.
func (r *request) trace(st status) {
	t := r.call.Trace
	t.Describe(optrace.V3, procNumber(r.call.Procedure), optrace.File{Volume: r.obj.File.Volume, Ino: r.obj.File.Ino})
	if st == statusOK && r.call.Procedure == procWrite {
		t.AddBytes(0, r.bytes)
	} else if st == statusOK {
		t.AddBytes(r.bytes, 0)
	}
}
