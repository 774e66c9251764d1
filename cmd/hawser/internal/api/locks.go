package api

// A LockHolder is a client that holds a lock.
type LockHolder struct {
	Client   string `json:"client"`   // the id for BreakLocks
	Protocol string `json:"protocol"` // "NFSv3" or "NFSv4"
	Address  string `json:"address"`
	Name     string `json:"name"` // chosen by the client
}

// A Lock is a byte-range lock or an NFSv3 share reservation.
type Lock struct {
	LockHolder
	ID     string `json:"id"` // for BreakLock
	Volume string `json:"volume"`
	Inode  uint64 `json:"inode"`
	Path   string `json:"path,omitempty"` // for display; empty if it was not found
	Type   string `json:"type"`           // "read", "write" or "share"; "open" in the result of CloseFiles
	Start  uint64 `json:"start"`
	Length uint64 `json:"length"` // 0: to the end of the file
}

// A LockList lists locks.
type LockList struct {
	Locks     []Lock `json:"locks"`
	Truncated bool   `json:"truncated"`
}

// Merge adds the locks of another pool.
func (l *LockList) Merge(other LockList) {
	l.Locks, l.Truncated = append(l.Locks, other.Locks...), l.Truncated || other.Truncated
}

// Merge does nothing, because every pool describes a client alike.
func (*LockHolder) Merge(LockHolder) {}
