package api

import (
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
)

// A Conversion rewrites the files below a directory for a new class: another number of copies,
// erasure code, disk class or stripe unit.
type Conversion struct {
	ID        uint64     `json:"id"` // unique in the volume
	Volume    string     `json:"volume"`
	FilePath             // at the time it started
	Copies    uint8      `json:"copies"`
	MinCopies uint8      `json:"min_copies,omitempty"` // 0 for the default
	Code      string     `json:"ec"`
	Disk      string     `json:"disk"`
	Unit      string     `json:"unit"`
	State     string     `json:"state"` // running, done or cancelled
	Begun     time.Time  `json:"begun"`
	Ended     *time.Time `json:"ended,omitempty"`
	// The progress can be a few seconds old. Each pass visits all files, and the last one finds
	// nothing left to do.
	Pass   uint32 `json:"pass"`
	Walked uint64 `json:"walked"` // files visited in this pass
	Files  uint64 `json:"files"`  // total number of files
	Blobs  uint64 `json:"blobs"`  // blobs that were converted
	Bytes  uint64 `json:"bytes"`
	Kept   uint64 `json:"kept"`   // blobs left unchanged because a file elsewhere shares them and needs more redundancy
	Errors uint64 `json:"errors"` // failed attempts, which are retried
	Tier
}

// Running reports whether the conversion is neither done nor cancelled.
func (c *Conversion) Running() bool { return c.State == "running" }

// A ConversionRequest names a conversion by its directory.
type ConversionRequest struct {
	FilePath
}

// Recoding counts the data of a volume that a node has recoded since it started.
type Recoding = jobs.RecodeStatus
