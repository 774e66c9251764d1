// Package optrace records what one NFS request did and where its time went.
package optrace

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A Phase is what a request is waiting for.
type Phase uint8

// The phases.
const (
	Queue     Phase = iota // admission, the serving lease, rate limits
	Raft                   // a commit, a read index, or the local replica
	Transfer               // the client's connection
	Stores                 // blobs, from the disks of any node and the network to them
	DiskCache              // this node's disk cache
	Writes                 // other WRITEs to the same file: those that it joins, or those that fill a gap
	Other                  // CPU, local metadata, callbacks
	NumPhases
)

// String returns the phase's metric label.
func (p Phase) String() string {
	return [NumPhases]string{"queue", "raft", "transfer", "stores", "disk_cache", "writes", "other"}[p]
}

// Protocols is a set of protocols.
type Protocols uint8

// The protocols. V40<<minor is that minor version.
const (
	V3 Protocols = 1 << iota
	V40
	V41
	V42
	PNFS // with this node as a data server
)

// Names lists the protocols in the set.
func (p Protocols) Names() []string {
	names := []string{}
	for i, name := range []string{"NFSv3", "NFSv4.0", "NFSv4.1", "NFSv4.2", "pNFS"} {
		if p&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// A File identifies a file or directory. Volume 0 means none.
type File struct {
	Volume cluster.VolumeID `json:"volume"`
	Ino    cluster.Ino      `json:"inode"`
}

// maxBlobs limits Trace.Blobs.
const maxBlobs = 256

// A Trace belongs to the goroutine that is handling its request, and is reused afterwards.
// Except for Start and Total, its methods do nothing on a nil Trace.
type Trace struct {
	Client        netip.Addr
	User          uint32       // before squashing
	Protocols     Protocols    // zero: not an NFS request
	Op            fmt.Stringer // of a COMPOUND, the slowest operation
	File          File
	Read, Written uint64 // bytes of file data
	Began         time.Duration
	Spent         [NumPhases]time.Duration
	Blobs         []cluster.BlobID // awaited in the phase Stores

	phase Phase
	since time.Duration
}

var epoch = time.Now()

// Now reads the monotonic clock, which is cheaper than time.Now.
func Now() time.Duration { return time.Since(epoch) }

// Start resets t for a request that has just arrived, in the phase Queue.
func (t *Trace) Start(client netip.Addr) {
	now := Now()
	*t = Trace{Client: client, Began: now, since: now, Blobs: t.Blobs[:0]}
}

// Enter ends the current phase, returns it, and starts p. To time a function:
//
//	defer t.Enter(t.Enter(optrace.Raft))
func (t *Trace) Enter(p Phase) (previous Phase) {
	if t == nil || t.phase == p {
		return p
	}
	now := Now()
	t.Spent[t.phase] += now - t.since
	previous, t.phase, t.since = t.phase, p, now
	return previous
}

// Relabel changes the current phase as of its start.
func (t *Trace) Relabel(p Phase) {
	if t != nil {
		t.phase = p
	}
}

// Describe records what the request was.
func (t *Trace) Describe(p Protocols, op fmt.Stringer, f File) {
	if t != nil {
		t.Protocols, t.Op, t.File = p, op, f
	}
}

// SetUser records who sent the request.
func (t *Trace) SetUser(uid uint32) {
	if t != nil {
		t.User = uid
	}
}

// AddBytes counts file data.
func (t *Trace) AddBytes(read, written int) {
	if t != nil {
		t.Read += uint64(read)
		t.Written += uint64(written)
	}
}

// AddBlobs records blobs that the request waited for. It ignores id 0.
func (t *Trace) AddBlobs(ids ...cluster.BlobID) {
	for _, id := range ids {
		if t != nil && id != 0 && len(t.Blobs) < maxBlobs {
			t.Blobs = append(t.Blobs, id)
		}
	}
}

// Total returns the time in the phases that have ended.
func (t *Trace) Total() (total time.Duration) {
	for _, d := range t.Spent {
		total += d
	}
	return total
}
