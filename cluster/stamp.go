package cluster

// A Stamp holds the attributes by which an NFSv3 client detects changes (RFC 1813 §2.6, wcc_attr).
type Stamp struct {
	Size         uint64
	Mtime, Ctime Time
}

// Stamp returns the size and times of a.
func (a *Attr) Stamp() Stamp { return Stamp{a.Size, a.Mtime, a.Ctime} }
