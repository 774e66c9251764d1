package vfs

// A PeekFS is an FS that can read an inode without contacting another node.
type PeekFS interface {
	// Peek returns an inode as this node has applied it. The result may be outdated, so it
	// must not be sent to a client, and false does not prove that the inode is gone.
	Peek(volume VolumeID, ino Ino) (Attr, bool)
}

// Peek implements PeekFS.
func (s *System) Peek(volume VolumeID, ino Ino) (Attr, bool) {
	if m := (*s.mounts.Load())[volume]; m != nil {
		return m.View.Inode(ino)
	}
	return Attr{}, false
}
