package volume

import "github.com/hawserfs/hawser/cluster"

// checkSeals verifies that each seal whose walk has ended covers its whole tree and
// nothing else, and that none of its files is open for writing.
func (c *checker) checkSeals() {
	var walked []Seal
	marks := map[uint64]uint64{} // inodes by seal, for those in walked
	c.each(prefixSeal, func(key, val []byte) {
		s, ok := parseSeal(key, val)
		if !ok {
			c.inodef(s.Dir, "the record of seal %d is damaged", s.ID)
		}
		if !ok || !s.State.Active() || s.State == SealRefreshing { // an import outdates its counts
			return
		}
		if n, ok := c.inode(s.Dir); !ok || n.Type != cluster.TypeDirectory || n.Seal != s.ID {
			c.inodef(s.Dir, "is the root of seal %d, but not a directory with its mark", s.ID)
		}
		if s.State != SealMarking {
			walked, marks[s.ID] = append(walked, s), 0
		}
	})
	if len(walked) == 0 {
		return
	}
	sealOf := func(ino cluster.Ino) (id uint64, walked bool) {
		n, _ := c.inode(ino)
		_, walked = marks[n.Seal]
		return n.Seal, walked
	}
	c.each(prefixInode, func(_, val []byte) {
		n, err := decodeInode(val)
		if _, ok := marks[n.Seal]; ok && err == nil {
			marks[n.Seal]++
		}
	})
	for _, s := range walked {
		if marks[s.ID] != s.Files+s.Dirs {
			c.inodef(s.Dir, "seal %d records %d inodes, but marks %d", s.ID, s.Files+s.Dirs, marks[s.ID])
		}
	}
	c.each(prefixDirent, func(key, val []byte) {
		dir, _, _ := parseDirentKey(key)
		e, err := decodeSlot(val)
		if want, ok := sealOf(dir); ok && err == nil && e.ino != 0 {
			if got, _ := sealOf(e.ino); got != want {
				c.inodef(e.ino, "is in sealed directory %d, but is not sealed with it", dir)
			}
		}
	})
	c.Ascend(appendStateBound(nil, 1), []byte{prefixState + 1}, func(key, val []byte) bool {
		if ino, s, ok := decodeStored(key, val); ok && s.excludesSeal() {
			if _, sealed := sealOf(ino); sealed {
				c.inodef(ino, "is sealed, but state %x writes or denies reading", s.Other)
			}
		}
		return true
	})
}
