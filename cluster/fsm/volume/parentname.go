package volume

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
)

// NameOf returns one entry of a file that is not a directory, from the parent index. It can
// fail for an older file until NamesIndexed.
func (v View) NameOf(ino cluster.Ino) (dir cluster.Ino, name string, ok bool) {
	var cookie uint64
	v.Ascend(appendParentBound(nil, ino), appendParentBound(nil, ino+1), func(key, _ []byte) bool {
		if len(key) == 1+8+8+8 { // the other keys are shorter
			dir, cookie = cluster.Ino(binary.BigEndian.Uint64(key[1+8:])), binary.BigEndian.Uint64(key[1+8+8:])
		}
		return false
	})
	e, found := getSlot(v.Reader, dir, cookie)
	if !found || e.Ino != ino {
		return 0, "", false
	}
	return dir, e.Name, true
}
