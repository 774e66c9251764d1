package blob

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
)

// Marks are the watermarks above which a store refuses puts and pulls, in percent of its
// capacity. Clients cannot use the space between the two, which repair needs to replace lost
// copies and compaction needs to free space. Deletes ignore both and rely on
// segment.Options.Reserve.
type Marks struct {
	Data   uint8 // limit for client writes
	Upkeep uint8 // limit for upkeep; see PutOptions
}

// Kept returns how many bytes of a store's capacity are above the watermark.
func (m Marks) Kept(capacity uint64, upkeep bool) uint64 {
	mark := uint64(m.Data)
	if upkeep {
		mark = uint64(m.Upkeep)
	}
	return (100 - min(mark, 100)) * (capacity / 100)
}

// Full reports whether a store with usage u has reached the watermark. The zero Usage belongs to
// an unavailable store, which is not full.
func (m Marks) Full(u segment.Usage, upkeep bool) bool {
	return u != segment.Usage{} && u.Free < m.floor(u.Capacity, upkeep)
}

// floor returns the free bytes below which a store is full.
func (m Marks) floor(capacity uint64, upkeep bool) uint64 {
	return max(m.Kept(capacity, upkeep), cluster.MaxBlob)
}

// Marks sets the watermarks. Until it is called, only a store's capacity limits it.
func (s *Server) Marks(m Marks) { s.marks.Store(&m) }

// admit returns ENOSPC if the store has reached its watermark.
func (s *Server) admit(st Store, upkeep bool) error {
	m := s.marks.Load()
	if m == nil || st.Failed() != nil {
		return nil
	}
	if u := st.Usage(); m.Full(u, upkeep) {
		return fmt.Errorf("blob: the disk is full: %d of %d bytes are free: %w", u.Free, u.Capacity, cluster.ENOSPC)
	}
	return nil
}
