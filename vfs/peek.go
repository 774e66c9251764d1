package vfs

// PeekFS is the part of FS that reads an inode without contacting another node.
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

// A ParentFS is a PeekFS that may know the directories of other files than directories.
type ParentFS interface {
	PeekFS
	// PeekParents returns some of the directories that name a file, as this node has applied
	// them. For an unlinked file, it returns at most the nearest one that was above its last
	// name and still exists. indexed is false if the volume does not record parents.
	PeekParents(volume VolumeID, ino Ino) (dirs []Ino, indexed bool)
}

// PeekParents implements ParentFS.
func (s *System) PeekParents(volume VolumeID, ino Ino) (dirs []Ino, indexed bool) {
	if m := (*s.mounts.Load())[volume]; m != nil && m.View.ParentsIndexed() {
		return m.View.Parents(ino), true
	}
	return nil, false
}
