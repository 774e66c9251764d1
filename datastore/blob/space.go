package blob

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
)

// Marks say how full a server's stores may become by puts and pulls, in percent
// of their capacity. What lies between the two is room that clients can't take:
// repair needs it to make lost copies anew, and compacting to give space back.
// Deletes are bound by neither; segment.Options.Reserve is what they live on.
type Marks struct {
	Data   uint8 // for what clients write
	Upkeep uint8 // for upkeep: see PutOptions
}

// Kept returns how many bytes of a store's capacity lie beyond the mark.
func (m Marks) Kept(capacity uint64, upkeep bool) uint64 {
	mark := uint64(m.Data)
	if upkeep {
		mark = uint64(m.Upkeep)
	}
	return (100 - min(mark, 100)) * (capacity / 100)
}

// Full reports whether a store that is so full is to take no more. The zero Usage
// is that of an unavailable store, which is not full.
func (m Marks) Full(u segment.Usage, upkeep bool) bool {
	return u != segment.Usage{} && u.Free < max(m.Kept(u.Capacity, upkeep), cluster.MaxBlob)
}

// Marks bounds what the server's stores take from now on. Before, a store's own
// end is the only one.
func (s *Server) Marks(m Marks) { s.marks.Store(&m) }

// admit returns ENOSPC if the store is to take no more.
func (s *Server) admit(st Store, upkeep bool) error {
	m := s.marks.Load()
	if m == nil || st.Failed() != nil {
		return nil
	}
	if u := st.Usage(); m.Full(u, upkeep) {
		return fmt.Errorf("blob: the store is full: %d of %d bytes are free: %w", u.Free, u.Capacity, cluster.ENOSPC)
	}
	return nil
}

type upkeepKey struct{}

// Upkeep says that the puts of a context are upkeep: data that was acknowledged
// already, or is moved so that there is more space or safety then. They go
// beyond the mark of what clients write.
//
// Deprecated: Set PutOptions.Upkeep or placement.Options.Upkeep.
func Upkeep(ctx context.Context) context.Context { return context.WithValue(ctx, upkeepKey{}, true) }

// IsUpkeep reports whether the puts of a context are upkeep.
func IsUpkeep(ctx context.Context) bool { return ctx.Value(upkeepKey{}) != nil }
