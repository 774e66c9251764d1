package treewalk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// A tree holds directories by inode. Its root is 1.
type tree struct {
	dirs    map[cluster.Ino][]Entry
	reading bool
}

// newTree creates paths in order. Those of directories end with a slash.
func newTree(paths ...string) *tree {
	t, inos := &tree{dirs: map[cluster.Ino][]Entry{}}, map[string]cluster.Ino{".": 1}
	for i, p := range paths {
		name, isDir := strings.CutSuffix(p, "/")
		e := Entry{Cookie: uint64(i + 3), Ino: cluster.Ino(i + 2), Type: cluster.TypeRegular, Name: path.Base(name)}
		if isDir {
			e.Type, inos[name] = cluster.TypeDirectory, e.Ino
		}
		dir := inos[path.Dir(name)]
		t.dirs[dir] = append(t.dirs[dir], e)
	}
	return t
}

func (t *tree) ReadDir(dir cluster.Ino, after uint64, fn func(*Entry) bool) bool {
	t.reading = true
	defer func() { t.reading = false }()
	return !slices.ContainsFunc(t.dirs[dir], func(e Entry) bool { return e.Cookie > after && !fn(&e) })
}

func TestRules(t *testing.T) {
	broken := errors.New("broken")
	for _, c := range []struct {
		name         string
		breadthFirst bool
		at           string // the visit of this path returns err
		err          error
		want         string
	}{
		{name: "depth first", want: "0: 1:a 2:a/b 3:a/b/f <a/b 2:a/g <a 1:h <"},
		{name: "breadth first", breadthFirst: true, want: "0: 1:a 1:h < 2:a/b 2:a/g <a 3:a/b/f <a/b"},
		{name: "skip a directory", at: "a/b", err: ErrSkip, want: "0: 1:a 2:a/b 2:a/g <a 1:h <"},
		{name: "skip a file", at: "a/b/f", err: ErrSkip, want: "0: 1:a 2:a/b 3:a/b/f <a/b 2:a/g <a 1:h <"},
		{name: "skip the root", err: ErrSkip, want: "0:"},
		{name: "stop", at: "a/b", err: ErrStop, want: "0: 1:a 2:a/b"},
		{name: "fail", at: "a/b", err: broken, want: "0: 1:a 2:a/b"},
	} {
		var got []string
		rules := Rules{BreadthFirst: c.breadthFirst, Leave: func(n *Node) error { got = append(got, "<"+n.Path()); return nil }}
		err := Walk(t.Context(), newTree("a/", "a/b/", "a/b/f", "a/g", "h").ReadDir, Dir(1), rules, func(n *Node) error {
			if got = append(got, fmt.Sprint(n.Depth, ":", n.Path())); n.Path() == c.at {
				return c.err
			}
			return nil
		})
		if strings.Join(got, " ") != c.want || (err != nil) != (c.err == broken) {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}

func TestLargeDirectoriesAreReadInPages(t *testing.T) {
	for _, size := range []int{0, pageSize - 1, pageSize, 2*pageSize + 1} {
		var names, got []string
		for i := range size {
			names = append(names, fmt.Sprint(i))
		}
		x := newTree(names...)
		for e := range Entries(x.ReadDir, 1) {
			if got = append(got, e.Name); x.reading {
				t.Fatal("an entry was yielded during a read")
			}
		}
		if !slices.Equal(got, names) {
			t.Errorf("got %d of %d entries", len(got), size)
		}
	}
	if e, _ := NewReader(newTree("a", "b").ReadDir, 1, 3).Next(); e.Name != "b" {
		t.Errorf("resumed at %+v", e)
	}
}

func TestRereadDropsAnEntryThatHasLeft(t *testing.T) {
	for reread, want := range map[bool]string{false: " a a/f b", true: " a a/f"} {
		x := newTree("a/", "a/f", "b")
		var got []string
		err := Walk(t.Context(), x.ReadDir, Dir(1), Rules{Reread: reread}, func(n *Node) error {
			if got = append(got, n.Path()); n.Name == "f" {
				x.dirs[1] = x.dirs[1][:1]
			}
			return nil
		})
		if strings.Join(got, " ") != want || err != nil {
			t.Errorf("Reread is %t: got %q, %v", reread, got, err)
		}
	}
}

func TestWalkEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	visits := 0
	err := Walk(ctx, newTree("a", "b").ReadDir, Dir(1), Rules{}, func(n *Node) error {
		if visits++; n.Name == "a" {
			cancel()
		}
		return nil
	})
	if visits != 2 || !errors.Is(err, context.Canceled) {
		t.Errorf("got %d visits and %v", visits, err)
	}
}
