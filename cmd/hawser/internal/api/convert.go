package api

import (
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
)

// A Conversion gives what is below a directory another number of copies, another
// erasure code, another class of disks or another stripe unit.
type Conversion struct {
	ID        uint64     `json:"id"` // unique in the volume
	Volume    string     `json:"volume"`
	Path      string     `json:"path"` // when it was begun
	Copies    uint8      `json:"copies"`
	MinCopies uint8      `json:"min_copies,omitempty"` // 0: the default
	Code      string     `json:"ec"`
	Disk      string     `json:"disk"`
	Unit      string     `json:"unit"`
	State     string     `json:"state"` // running, done or cancelled
	Begun     time.Time  `json:"begun"`
	Ended     *time.Time `json:"ended,omitempty"`
	// Progress, as of some seconds ago. Each pass walks over all files; the last
	// one finds nothing left to do.
	Pass   uint32 `json:"pass"`
	Walked uint64 `json:"walked"` // files, in this pass
	Files  uint64 `json:"files"`  // that there are
	Blobs  uint64 `json:"blobs"`  // that got another form
	Bytes  uint64 `json:"bytes"`
	Kept   uint64 `json:"kept"`   // blobs that stay as they are, as a file elsewhere shares them and needs more
	Errors uint64 `json:"errors"` // attempts that failed; they are made again
	Tier
}

// Running reports whether the conversion is neither done nor cancelled.
func (c *Conversion) Running() bool { return c.State == "running" }

// A ConversionRequest names a conversion by its directory.
type ConversionRequest struct {
	Path string `json:"path"`
}

// Recoding is what a node has given another form, of a volume, since it was
// started.
type Recoding = jobs.RecodeStatus
