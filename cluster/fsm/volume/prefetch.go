package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Prefetch implements fsm.Prefetcher for the commands that clients send for each file.
func (core) Prefetch(r fsm.Reader, kind fsm.Kind, body []byte) {
	switch kind {
	case KindCreate, KindCreate | byteNames:
		c := decodeBody[Create](body)
		prefetchName(r, c.Dir, c.Name)
	case KindRemove, KindRemove | byteNames:
		c := decodeBody[Remove](body)
		prefetchName(r, c.Dir, c.Name)
	case KindRename, KindRename | byteNames:
		c := decodeBody[Rename](body)
		prefetchName(r, c.FromDir, c.FromName)
		prefetchName(r, c.ToDir, c.ToName)
	case KindSetAttr:
		loadInode(r, decodeBody[SetAttr](body).Ino)
	case KindPutState:
		c := decodeBody[PutState](body)
		loadInode(r, c.Ino)
		getState(r, c.Ino, &c.State.Other)
	case KindDropStates:
		for _, ref := range decodeBody[DropStates](body).Refs {
			prefetchDrop(r, ref)
		}
	case KindCommitExtents:
		d := codec.NewDec(body)
		ino := cluster.Ino(d.Uvarint())
		loadInode(r, ino)
		loadWindowMark(r, Written, Window{Ino: ino})
	}
}

// prefetchName reads a directory, its entry for name, and the inode that the entry names.
func prefetchName(r fsm.Reader, dir cluster.Ino, name string) {
	rec, ok := loadRecord(r)
	if !ok {
		return
	}
	loadInode(r, dir)
	if e, ok := findDirent(r, &rec, dir, name); ok {
		loadInode(r, e.Ino)
	}
}

// prefetchDrop reads what dropState needs.
func prefetchDrop(r fsm.Reader, ref StateRef) {
	if s, ok := getState(r, ref.Ino, &ref.Other); ok {
		View{Reader: r}.HasWriteLayout(ref.Ino, s.Client)
		holdersOf(r, ref.Ino)
	}
}
