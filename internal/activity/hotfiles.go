package activity

import "github.com/hawserfs/hawser/internal/optrace"

const (
	hotSetBits = 6
	hotWays    = 8
)

// hotFiles finds the files with the most load in fixed memory. Each set runs the
// Space-Saving algorithm, so it keeps any file with more than 1/hotWays of its load.
type hotFiles [1 << hotSetBits][hotWays]hotFile

type hotFile struct {
	file   optrace.File
	score  uint64 // includes the load of the slot's earlier files
	counts Counts // since the file got the slot
}

func hashFile(f optrace.File) uint64 {
	return (uint64(f.Ino) + uint64(f.Volume)<<40) * 0x9e3779b97f4a7c15
}

func (h *hotFiles) add(f optrace.File, c Counts) {
	set := &h[hashFile(f)>>(64-hotSetBits)]
	slot := &set[0]
	for i := range set {
		if set[i].file == f {
			slot = &set[i]
			break
		}
		if set[i].score < slot.score {
			slot = &set[i]
		}
	}
	if slot.file != f {
		slot.file, slot.counts = f, Counts{}
	}
	slot.score += c.Load()
	slot.counts.Add(c)
}

func (h *hotFiles) addTo(files map[optrace.File]Counts) {
	for i := range h {
		for _, slot := range &h[i] {
			if slot.counts.Ops > 0 {
				slot.counts.Add(files[slot.file])
				files[slot.file] = slot.counts
			}
		}
	}
}
