package links

import (
	"math/bits"
	"time"
)

// LossInterval is how often Loss expects its counts.
const LossInterval = 10 * time.Second

// A link loses packets steadily if it has lost lossPercent of them in at least lossyIntervals of
// the last eight intervals. A burst that overflows a queue, or a short outage, is not enough.
const (
	lossPercent    = 2
	lossyIntervals = 5
	// clearedIntervals is lower, so that a rate near the threshold does not toggle the warning.
	clearedIntervals = 2
)

// A Loss judges whether a link loses packets steadily. The zero value says that it does not.
type Loss struct {
	history uint8 // a bit for each interval, set if it was lossy
	steady  bool
}

// Observe records how many segments were sent in one interval, and how many of them were lost.
func (l *Loss) Observe(sent, lost uint32) {
	l.history <<= 1
	if lost > 0 && uint64(lost)*100 >= uint64(sent)*lossPercent {
		l.history |= 1
	}
	lossy := bits.OnesCount8(l.history)
	l.steady = lossy >= lossyIntervals || l.steady && lossy > clearedIntervals
}

// Steady reports whether the link loses packets steadily.
func (l *Loss) Steady() bool { return l.steady }

// Suspect reports whether the link has lost packets in one of the remembered intervals.
func (l *Loss) Suspect() bool { return l.history != 0 }
