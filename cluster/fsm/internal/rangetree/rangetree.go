// Package rangetree holds a range of a state machine's records in memory, and finds them by key, tag and reach.
//
// A Tree is an immutable treap: a change copies the path to its node, so that readers need no lock.
// A record has one node for each of its tags, and one for tag 0. Nodes are ordered by tag and then by key.
package rangetree

import (
	"bytes"
	"cmp"
	"hash/maphash"
)

// A Record is a key with its value and labels. It must not change once it is in a Tree.
type Record struct {
	Key, Value []byte
	Tags       [4]uint64 // 0 stands for no tag
	Reach      uint64
}

// The memory of a Record without its key and value, and that of a node, in bytes.
const recordBytes, nodeBytes = 96, 48

// Bytes estimates the memory that the record takes in a Tree.
func (r *Record) Bytes() int {
	n := recordBytes + len(r.Key) + len(r.Value)
	for range r.tags {
		n += nodeBytes
	}
	return n
}

// tags yields the tag of each of the record's nodes.
func (r *Record) tags(yield func(uint64) bool) {
	for _, tag := range r.Tags {
		if tag != 0 && !yield(tag) {
			return
		}
	}
	yield(0)
}

// A Tree is a set of records with distinct keys. The zero value is empty.
type Tree struct {
	root         *node
	count, bytes int
}

// Len returns the number of records.
func (t Tree) Len() int { return t.count }

// Bytes estimates the memory of the records.
func (t Tree) Bytes() int { return t.bytes }

// Get returns the record with a key, or nil.
func (t Tree) Get(key []byte) *Record {
	for n := t.root; n != nil; {
		switch order := n.compare(0, key); {
		case order < 0:
			n = n.right
		case order > 0:
			n = n.left
		default:
			return n.record
		}
	}
	return nil
}

// With returns a tree in which r replaces any record with the same key.
func (t Tree) With(r *Record) Tree {
	t = t.Without(r.Key)
	for tag := range r.tags {
		leaf := &node{record: r, tag: tag, priority: priorityOf(tag, r.Key), reach: r.Reach}
		before, after := t.root.split(tag, r.Key)
		t.root = join(join(before, leaf), after)
	}
	t.count++
	t.bytes += r.Bytes()
	return t
}

// Without returns a tree that has no record with the key.
func (t Tree) Without(key []byte) Tree {
	r := t.Get(key)
	if r == nil {
		return t
	}
	for tag := range r.tags {
		t.root = join(t.root.split(tag, key))
	}
	t.count--
	t.bytes -= r.Bytes()
	return t
}

// A Query selects the records in [Lower, Upper) that have a tag and at least some reach. Every record has tag 0.
type Query struct {
	Lower, Upper []byte
	Tag, Reach   uint64
}

// Ascend calls fn for the selected records in key order, until it returns false.
func (t Tree) Ascend(q Query, fn func(*Record) bool) { t.root.ascend(&q, fn) }

type node struct {
	record      *Record
	tag         uint64
	priority    uint64 // at least that of both children; it affects only the tree's depth
	reach       uint64 // the greatest in this subtree
	left, right *node
}

// prioritySeed keeps clients from choosing keys that make a tree deep.
var prioritySeed = maphash.MakeSeed()

func priorityOf(tag uint64, key []byte) uint64 {
	return maphash.Comparable(prioritySeed, [2]uint64{tag, maphash.Bytes(prioritySeed, key)})
}

func (n *node) compare(tag uint64, key []byte) int {
	if n.tag != tag {
		return cmp.Compare(n.tag, tag)
	}
	return bytes.Compare(n.record.Key, key)
}

// withChildren returns n if it has these children, and otherwise a copy that has them.
func (n *node) withChildren(left, right *node) *node {
	if left == n.left && right == n.right {
		return n
	}
	reach := n.record.Reach
	if left != nil {
		reach = max(reach, left.reach)
	}
	if right != nil {
		reach = max(reach, right.reach)
	}
	return &node{record: n.record, tag: n.tag, priority: n.priority, reach: reach, left: left, right: right}
}

// split returns the nodes before and after a position. It omits a node at that position.
func (n *node) split(tag uint64, key []byte) (before, after *node) {
	if n == nil {
		return nil, nil
	}
	switch order := n.compare(tag, key); {
	case order < 0:
		before, after = n.right.split(tag, key)
		return n.withChildren(n.left, before), after
	case order > 0:
		before, after = n.left.split(tag, key)
		return before, n.withChildren(after, n.right)
	}
	return n.left, n.right
}

// join returns the union of two subtrees, of which the first precedes the second.
func join(before, after *node) *node {
	switch {
	case before == nil:
		return after
	case after == nil:
		return before
	case before.priority > after.priority:
		return before.withChildren(before.left, join(before.right, after))
	}
	return after.withChildren(join(before, after.left), after.right)
}

// ascend returns false once fn has done so.
func (n *node) ascend(q *Query, fn func(*Record) bool) bool {
	switch {
	case n == nil || n.reach < q.Reach:
		return true
	case n.compare(q.Tag, q.Lower) < 0:
		return n.right.ascend(q, fn)
	case n.compare(q.Tag, q.Upper) >= 0:
		return n.left.ascend(q, fn)
	}
	if !n.left.ascend(q, fn) {
		return false
	}
	if n.record.Reach >= q.Reach && !fn(n.record) {
		return false
	}
	return n.right.ascend(q, fn)
}
