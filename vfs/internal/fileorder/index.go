package fileorder

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// An order is a sequence in which programs read the files of a directory.
type order uint8

const (
	listed order = iota // as READDIR returns them
	sorted              // by the bytes of their names
	orders
)

// An Entry is a file in a directory.
type Entry struct {
	Ino    cluster.Ino
	Cookie uint64
}

// An Index has the files of a directory in each order. It takes 28 bytes for a file, and never changes.
type Index struct {
	change  uint64
	entries []Entry // in the listed order
	byName  []int32 // indexes of entries
	byIno   []int32 // indexes of entries
	rank    []int32 // each entry's position in byName
}

// NewIndex returns the index of a listing, in which names[i] belongs to entries[i]. change is the
// directory's change attribute from before the listing.
func NewIndex(change uint64, entries []Entry, names []string) *Index {
	x := &Index{change: change, entries: slices.Clone(entries), rank: make([]int32, len(entries))}
	x.byName = x.sortedBy(func(a, b int32) int { return strings.Compare(names[a], names[b]) })
	x.byIno = x.sortedBy(func(a, b int32) int { return cmp.Compare(entries[a].Ino, entries[b].Ino) })
	for position, i := range x.byName {
		x.rank[i] = int32(position)
	}
	return x
}

func (x *Index) sortedBy(compare func(a, b int32) int) []int32 {
	indexes := make([]int32, len(x.entries))
	for i := range indexes {
		indexes[i] = int32(i)
	}
	slices.SortFunc(indexes, compare)
	return indexes
}

// find returns a file's position in each order. Of several links to the file, it always finds the same one.
func (x *Index) find(ino cluster.Ino) (positions [orders]int32, ok bool) {
	at, ok := slices.BinarySearchFunc(x.byIno, ino, func(i int32, ino cluster.Ino) int { return cmp.Compare(x.entries[i].Ino, ino) })
	if !ok {
		return positions, false
	}
	i := x.byIno[at]
	return [orders]int32{listed: i, sorted: x.rank[i]}, true
}

// between returns the files at the positions [from, to) of an order.
func (x *Index) between(o order, from, to int32) []Entry {
	if o == listed {
		return slices.Clone(x.entries[from:to])
	}
	files := make([]Entry, 0, to-from)
	for _, i := range x.byName[from:to] {
		files = append(files, x.entries[i])
	}
	return files
}
