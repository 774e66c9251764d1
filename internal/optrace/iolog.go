package optrace

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	// MinIO is the shortest I/O that an IOLog remembers.
	MinIO   = time.Millisecond
	keepIOs = 4096
)

// An IOLog holds a disk's running and recent blob I/O. It lets the slow-operation log tell
// a slow disk from a slow network afterwards, even if the disk never replied.
// The zero value is ready for concurrent use.
type IOLog struct {
	mu       sync.Mutex
	running  []blobIO // by ticket
	free     []int    // tickets
	finished []blobIO // a ring
	oldest   int
}

type blobIO struct {
	key        cluster.BlobKey
	start, end time.Duration
}

// Begin records the start of an I/O, and returns the argument for End.
func (l *IOLog) Begin(key cluster.BlobKey) (ticket int) {
	io := blobIO{key: key, start: Now()}
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := len(l.free) - 1; last >= 0 {
		ticket, l.free = l.free[last], l.free[:last]
		l.running[ticket] = io
		return ticket
	}
	l.running = append(l.running, io)
	return len(l.running) - 1
}

// End records the end of an I/O.
func (l *IOLog) End(ticket int) {
	now := Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	io := l.running[ticket]
	io.end, l.running[ticket], l.free = now, blobIO{}, append(l.free, ticket)
	switch {
	case io.end-io.start < MinIO:
	case len(l.finished) < keepIOs:
		l.finished = append(l.finished, io)
	default:
		l.finished[l.oldest], l.oldest = io, (l.oldest+1)%keepIOs
	}
}

// Busy returns for how much of the last period the disk worked on any of the blobs.
func (l *IOLog) Busy(volume cluster.VolumeID, blobs []cluster.BlobID, period time.Duration) (busy time.Duration) {
	l.mu.Lock()
	ios, now := slices.Concat(l.running, l.finished), Now()
	for i := range l.running {
		ios[i].end = now
	}
	l.mu.Unlock()
	ios = slices.DeleteFunc(ios, func(io blobIO) bool { return io.key.Group != volume || !slices.Contains(blobs, io.key.Blob) })
	slices.SortFunc(ios, func(a, b blobIO) int { return cmp.Compare(a.start, b.start) })
	counted := now - period
	for _, io := range ios {
		if io.end > counted {
			busy += io.end - max(io.start, counted)
			counted = io.end
		}
	}
	return busy
}
