// Package treewalk reads the directories and trees of a volume for jobs and commands.
//
// It reads a directory in pages and calls its caller only between reads, so no iterator of the
// database stays open while the caller waits for a commit or a transfer. Unless the caller reads
// a snapshot, an entry may therefore have been removed or renamed since its page was read, and
// one that is created or moved meanwhile may be missed or seen twice.
//
// A walk follows names and loads no inode. It visits a file once for each of its hard links, does
// not follow symbolic links, and stays within its volume. A caller that must count a file once,
// or skip one that has vanished, does that in its visit.
//
// The state machine's walks (seals, quotas, restores and lifecycle units) do not use this package.
// Their order, cursors and limits are part of the stored format.
package treewalk

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// A visit returns one of these errors to direct the walk. Walk does not return them.
var (
	ErrSkip = errors.New("skip the contents of this directory") // it has no effect on a file
	ErrStop = errors.New("stop the walk")
)

// A Node is a file or directory that a walk has reached. It may be kept after its visit. The
// visit may correct its Type, which decides whether the walk descends.
type Node struct {
	Entry
	Parent *Node // nil for the root
	Depth  int   // 0 for the root, and 1 for its entries
}

// IsDir reports whether the node is a directory.
func (n *Node) IsDir() bool { return n.Type == cluster.TypeDirectory }

// Path returns the node's path below the root, such as "a/b", or "" for the root.
func (n *Node) Path() string {
	var names []string
	for ; n.Parent != nil; n = n.Parent {
		names = append(names, n.Name)
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// Rules are the choices of a walk. By default, it is depth-first and has no limit on its depth.
type Rules struct {
	// BreadthFirst finishes each level before the next. It keeps a level's directories in memory.
	BreadthFirst bool
	// Reread makes a depth-first walk read a directory's remaining entries again after each
	// subdirectory. It is for slow visits that must not act on an entry that left the tree long ago.
	Reread bool
	// Leave, if set, is called after the entries of each directory that was not skipped. In a
	// depth-first walk, everything below the directory has then been visited.
	Leave func(*Node) error
}

// Walk calls visit for root, which may be a file, and for each entry below it. A directory
// precedes its entries, which are in cookie order. Walk returns the first error of visit,
// of Leave or of ctx.
func Walk[E ~Entry](ctx context.Context, read ReadDir[E], root Entry, rules Rules, visit func(*Node) error) error {
	w := walk[E]{Rules: rules, read: read, visit: visit}
	err := ctx.Err()
	if err == nil {
		err = w.enter(&Node{Entry: root})
	}
	for err == nil && len(w.open) > 0 {
		if err = ctx.Err(); err == nil {
			err = w.step()
		}
	}
	if errors.Is(err, ErrStop) {
		return nil
	}
	return err
}

// Dir returns the root for a walk of a directory.
func Dir(ino cluster.Ino) Entry { return Entry{Ino: ino, Type: cluster.TypeDirectory} }

type walk[E ~Entry] struct {
	Rules
	read  ReadDir[E]
	visit func(*Node) error
	open  []directory[E] // that have entries left, in the order of their visits
}

type directory[E ~Entry] struct {
	node    *Node
	entries *Reader[E]
}

// enter visits a node, and opens it if it is a directory.
func (w *walk[E]) enter(n *Node) error {
	err := w.visit(n)
	if errors.Is(err, ErrSkip) {
		return nil
	}
	if err == nil && n.IsDir() {
		w.open = append(w.open, directory[E]{n, NewReader(w.read, n.Ino, 0)})
	}
	return err
}

// step enters the next entry of the current directory, or leaves that directory.
func (w *walk[E]) step() error {
	last := len(w.open) - 1
	dir, rest := w.open[last], w.open[:last]
	if w.BreadthFirst {
		dir, rest = w.open[0], w.open[1:]
	}
	if e, ok := dir.entries.Next(); ok {
		n := &Node{Entry: Entry(e), Parent: dir.node, Depth: dir.node.Depth + 1}
		if w.Reread && n.IsDir() {
			dir.entries.page, dir.entries.eof = nil, false
		}
		return w.enter(n)
	}
	if w.open = rest; w.Leave != nil {
		return w.Leave(dir.node)
	}
	return nil
}
