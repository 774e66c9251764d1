package volume

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The first byte of the volume record.
const (
	volumeFormat         = 1
	volumeFormatCodes    = 2 // ends with the codes
	volumeFormatDisks    = 3 // also has the disk classes
	volumeFormatMinimums = 4 // also has the policies with MinCopies
	volumeFormatOneOrder = 5 // has the same fields, and means record.OneOrder
)

// maxCodes bounds the distinct codes that a volume can ever use.
const maxCodes = 16

// A record is the volume record, which holds its cookie key and id counters.
type record struct {
	HashKey [16]byte // of the cookie hash
	Created cluster.Time
	NextIno cluster.Ino          // the lowest unused number
	NextSet cluster.ReplicaSetID // the lowest unused id
	// These fields list what any class has or once had, and so needs replica sets.
	Codes    []cluster.Code
	Disks    uint8                 // a bit for each cluster.DiskClass but AnyDisk
	Minimums []cluster.Replication // those with MinCopies; there are at most 18

	OneOrder bool // see Format
}

// addClass records a class's code, disk class and MinCopies. It returns false if that would
// exceed maxCodes.
func (v *record) addClass(c cluster.Class) bool {
	if !c.Code.IsZero() && !slices.Contains(v.Codes, c.Code) {
		if len(v.Codes) >= maxCodes {
			return false
		}
		v.Codes = append(v.Codes, c.Code)
	}
	if c.Disk != cluster.AnyDisk {
		v.Disks |= 1 << c.Disk
	}
	if r := c.Replication(); r.MinCopies != 0 && !slices.Contains(v.Minimums, r) {
		v.Minimums = append(v.Minimums, r)
	}
	return true
}

// wantSets records that a class needs replica sets. It returns false if that would exceed
// maxCodes.
func wantSets(tx *fsm.Tx, c cluster.Class) bool {
	noteTier(tx, c.Remote)
	if c.Code.IsZero() && c.Disk == cluster.AnyDisk && c.MinCopies == 0 {
		return true
	}
	v, _ := loadRecord(tx)
	if !v.addClass(c) {
		return false
	}
	storeRecord(tx, &v)
	return true
}

func appendRecord(dst []byte, v *record) []byte {
	format := byte(volumeFormat)
	switch {
	case v.OneOrder:
		format = volumeFormatOneOrder
	case len(v.Minimums) > 0:
		format = volumeFormatMinimums
	case v.Disks != 0:
		format = volumeFormatDisks
	case len(v.Codes) > 0:
		format = volumeFormatCodes
	}
	dst = append(dst, format)
	dst = append(dst, v.HashKey[:]...)
	dst = codec.AppendUint64(dst, uint64(v.Created))
	dst = codec.AppendUvarint(dst, uint64(v.NextIno))
	dst = codec.AppendUvarint(dst, uint64(v.NextSet))
	if format >= volumeFormatCodes {
		dst = codec.AppendUvarint(dst, uint64(len(v.Codes)))
		for _, c := range v.Codes {
			dst = append(dst, c.K, c.M)
		}
	}
	if format >= volumeFormatDisks {
		dst = append(dst, v.Disks)
	}
	if format >= volumeFormatMinimums {
		dst = codec.AppendUvarint(dst, uint64(len(v.Minimums)))
		for _, r := range v.Minimums {
			dst = append(dst, r.Copies, r.MinCopies, byte(r.Disk))
		}
	}
	return dst
}

func decodeRecord(val []byte) (record, error) {
	d := codec.NewDec(val)
	var v record
	f := d.Uint8()
	if (f < volumeFormat || f > volumeFormatOneOrder) && d.Err() == nil {
		return v, cluster.EVERSION
	}
	v.OneOrder = f == volumeFormatOneOrder
	copy(v.HashKey[:], d.Fixed(len(v.HashKey)))
	v.Created = cluster.Time(d.Uint64())
	v.NextIno = cluster.Ino(d.Uvarint())
	v.NextSet = cluster.ReplicaSetID(d.Uvarint32())
	if n := 0; f >= volumeFormatCodes {
		if n = d.Count(2); n > 0 {
			v.Codes = make([]cluster.Code, n)
		}
		for i := range v.Codes {
			v.Codes[i] = decodeCode(&d)
		}
	}
	if f >= volumeFormatDisks {
		v.Disks = d.Uint8()
	}
	if f >= volumeFormatMinimums {
		for range d.Count(3) {
			v.Minimums = append(v.Minimums, cluster.Replication{Copies: d.Uint8(), MinCopies: d.Uint8(), Disk: cluster.DiskClass(d.Uint8())})
		}
	}
	return v, d.Done()
}

// loadRecord returns the volume record, and whether the volume is formatted.
func loadRecord(r fsm.Reader) (record, bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], append(s.key[:0], prefixVolume))
	if !ok {
		return record{}, false
	}
	s.val = val[:0]
	v, err := decodeRecord(val)
	if err != nil {
		panic(fmt.Sprintf("volume: the volume record is damaged (%v): restore this replica from another", err))
	}
	return v, true
}

func storeRecord(tx *fsm.Tx, v *record) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendRecord(s.val[:0], v)
	tx.Set(append(s.key[:0], prefixVolume), s.val)
}

// hashKeys returns the key of the cookie hash in dir.
func (v *record) hashKeys(dir cluster.Ino) (k0, k1 uint64) {
	k0, k1 = binary.BigEndian.Uint64(v.HashKey[:8]), binary.BigEndian.Uint64(v.HashKey[8:])
	if v.OneOrder {
		return k0, k1
	}
	return k0, k1 ^ uint64(dir)
}

// OneOrder reports whether all of the volume's directories list equal names in the same order.
func (v View) OneOrder() bool {
	rec, _ := loadRecord(v.Reader)
	return rec.OneOrder
}

// A Usage counts bytes and inodes.
type Usage struct {
	Bytes  uint64 // the sum of Attr.Used
	Inodes uint64
}

func loadUsage(r fsm.Reader, kind uint8, id uint64) Usage {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendUsageKey(s.key[:0], kind, id))
	if !ok {
		return Usage{}
	}
	s.val = val[:0]
	d := codec.NewDec(val)
	u := Usage{Bytes: d.Uvarint(), Inodes: d.Uvarint()}
	if d.Done() != nil {
		panic("volume: a usage record is damaged: restore this replica from another")
	}
	return u
}

// addUsage adds to the volume's usage. Any code that changes an inode's Used, or creates or
// deletes an inode, must call it.
func addUsage(tx *fsm.Tx, bytes, inodes int64) {
	if bytes == 0 && inodes == 0 {
		return
	}
	u := loadUsage(tx, usageVolume, 0)
	u.Bytes = addClamped(u.Bytes, bytes)
	u.Inodes = addClamped(u.Inodes, inodes)
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = codec.AppendUvarint(codec.AppendUvarint(s.val[:0], u.Bytes), u.Inodes)
	tx.Set(appendUsageKey(s.key[:0], usageVolume, 0), s.val)
}

// addClamped returns a+d, or 0 if that is negative, so that a miscount cannot wrap around. Check
// reports the miscount.
func addClamped(a uint64, d int64) uint64 {
	if d < 0 && uint64(-d) > a {
		return 0
	}
	return a + uint64(d)
}
