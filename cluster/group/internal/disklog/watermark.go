package disklog

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"
)

const (
	watermarkFile = "synced"
	watermarkSize = 3*8 + 4
	// markDelay is how long a watermark may wait for newer ones. The kernel takes far longer to write its page.
	markDelay = 100 * time.Millisecond
)

// A watermark names an entry that was durable in a segment. Without it,
// corruption of the last batch would look like a torn write. It is written soon after
// each sync and is not synced itself: after a crash it may be behind, never
// ahead. Segments only grow and their ids are not reused, so it also stays true
// across truncations and under a version that does not maintain it.
type watermark struct{ segment, index, term uint64 }

// readWatermark returns the zero watermark if f holds no valid one.
func readWatermark(f *os.File) (watermark, error) {
	var b [watermarkSize]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return watermark{}, err
	}
	if checksum(b[:24]) != le.Uint32(b[24:]) {
		return watermark{}, nil
	}
	return watermark{le.Uint64(b[:]), le.Uint64(b[8:]), le.Uint64(b[16:])}, nil
}

// write stores the watermark. A failure leaves an older one or none.
func (m watermark) write(f *os.File) {
	b := make([]byte, 0, watermarkSize)
	b = le.AppendUint64(le.AppendUint64(le.AppendUint64(b, m.segment), m.index), m.term)
	_, _ = f.WriteAt(le.AppendUint32(b, checksum(b)), 0)
}

// A markFile is the file of a watermark. It is safe for concurrent use.
type markFile struct {
	file *os.File

	mu      sync.Mutex
	pending watermark // the zero watermark if the file has the latest
	timer   *time.Timer
}

// write stores m now.
func (f *markFile) write(m watermark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = watermark{}
	m.write(f.file)
}

// writeSoon stores m or a later watermark within markDelay. Most calls make no system call.
func (f *markFile) writeSoon(m watermark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = m
	if f.timer == nil {
		f.timer = time.AfterFunc(markDelay, f.flush)
	}
}

// flush stores the pending watermark, if there is one.
func (f *markFile) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.timer != nil {
		f.timer.Stop()
	}
	if f.pending != (watermark{}) {
		f.pending.write(f.file)
	}
	f.pending, f.timer = watermark{}, nil
}

func (f *markFile) close() error {
	f.flush()
	return f.file.Close()
}
