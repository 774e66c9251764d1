package disklog

import (
	"errors"
	"io"
	"os"
)

const (
	watermarkFile = "synced"
	watermarkSize = 3*8 + 4
)

// A watermark names an entry that was durable in a segment. Without it,
// corruption of the last batch would look like a torn write. It is written after
// each sync and is not synced itself: after a power cut it may be behind, never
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
