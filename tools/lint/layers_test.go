package lint

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/hawserfs/hawser/"

// base lists the packages that everything may import: shared types, counters, and the
// supervision of a Pebble store. The same holds for the packages under the top-level internal/,
// which import no layer.
var base = []string{"cluster", "cluster/meter", "cluster/background"}

// layers lists the project's packages that each part of the tree may import. The longest
// matching prefix applies. cmd and tools may import anything.
var layers = map[string][]string{
	"cmd":                {"*"},
	"tools":              {"*"},
	"conf":               {},
	"docs":               {},
	"internal":           {},
	"nfsd":               {"vfs"},
	"nfsd/client":        {},
	"nfsd/oncrpc":        {},
	"nfsd/xdr":           {},
	"nfsd/proto":         {},
	"vfs":                {"cluster/fsm", "cluster/group", "cluster/peer", "datastore", "vfs"},
	"vfs/memfs":          {},
	"vfs/vfstest":        {},
	"cluster":            {},
	"cluster/background": {},
	"cluster/meter":      {},
	"cluster/peer":       {},
	"cluster/address":    {},
	"cluster/fsm":        {},
	"cluster/group":      {"cluster/peer"},
	"cluster/member":     {"cluster/peer", "cluster/group", "cluster/fsm"},
	"datastore":          {"cluster/peer"},
	"datastore/segment":  {},
}

// program is the directory of the program's own packages.
const program = "cmd/hawser/internal/"

// programLayers lists the folders of the program from the bottom to the top. A folder may import
// only itself and the folders of earlier rows. Tests may import any folder, to start a whole node.
var programLayers = [][]string{
	{"holes", "mounts", "speedtest", "xattr"},
	{"parts"},
	{"jobs"},
	{"api"},
	{"apply", "csidriver", "observe"},
	{"doctor"},
	{"server"},
	{"cli"},
	{"gen"},
}

// pure lists the deterministic cores, and the packages for networking and randomness that they
// must not import.
var pure = map[string][]string{
	"cluster/fsm":       {"net", "github.com/hashicorp/raft", "math/rand", "math/rand/v2", "crypto/rand"},
	"datastore/segment": {"net", "math/rand", "math/rand/v2"},
	"nfsd/state":        {"net", "math/rand", "math/rand/v2", "crypto/rand"},
}

func TestImportsPointDown(t *testing.T) {
	files := 0
	walk(t, func(dir, path string, test bool, imports []string) {
		files++
		for _, imp := range imports {
			inner, ours := strings.CutPrefix(imp, module)
			if !ours {
				if forbidden := longest(pure, dir); !test && contains(forbidden, imp) {
					t.Errorf("%s imports %s: the cores of %s are pure, pass it in", path, imp, dir)
				}
				continue
			}
			if contains(base, inner) || strings.HasPrefix(inner, "internal/") || sameSubtree(dir, inner) {
				continue
			}
			allowed := longest(layers, dir)
			if test {
				// A test may also use the in-memory implementations and test suites of other
				// layers, and exercise its package with the layers below or beside it.
				allowed = append([]string{"vfs", "nfsd", "cluster", "datastore", "tools/kclient", "tools/loopback"}, allowed...)
			}
			if !covers(allowed, inner) {
				t.Errorf("%s imports %s: %s may import %v of the project (see docs/dev/contributing.md)", path, inner, dir, allowed)
			}
		}
	})
	if files < 20 {
		t.Fatalf("only %d files found: the walk is broken", files)
	}
}

func TestProgramImportsPointDown(t *testing.T) {
	arrows := 0
	walk(t, func(dir, path string, test bool, imports []string) {
		from, inProgram := programFolder(module + dir)
		if !inProgram || test {
			return
		}
		if programLayer(from) < 0 {
			t.Errorf("%s is in no layer: add %q to programLayers", path, from)
			return
		}
		for _, imp := range imports {
			to, inProgram := programFolder(imp)
			if !inProgram || to == from {
				continue
			}
			arrows++
			if programLayer(to) >= programLayer(from) {
				t.Errorf("%s imports %s, but %s is not below %s (see docs/dev/contributing.md)", path, imp, to, from)
			}
		}
	})
	if arrows == 0 {
		t.Fatal("no folder of the program imports another: the walk is broken")
	}
}

// programFolder returns the folder of the program that holds a package.
func programFolder(importPath string) (folder string, inProgram bool) {
	rest, inProgram := strings.CutPrefix(importPath, module+program)
	folder, _, _ = strings.Cut(rest, "/")
	return folder, inProgram
}

// programLayer returns a folder's row in programLayers, or -1 if it has none.
func programLayer(folder string) int {
	return slices.IndexFunc(programLayers, func(row []string) bool { return slices.Contains(row, folder) })
}

// TestEveryPackageSaysWhatItIs checks that each package has a doc comment.
func TestEveryPackageSaysWhatItIs(t *testing.T) {
	documented := map[string]bool{}
	eachFile(t, func(dir, path string) {
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		documented[dir] = documented[dir] || f.Doc != nil
	})
	for dir, ok := range documented {
		if !ok {
			t.Errorf("package %s has no doc comment", dir)
		}
	}
}

// sameSubtree allows imports within a package's own subtree, and of a parent by
// its children.
func sameSubtree(dir, imp string) bool {
	return dir == imp || strings.HasPrefix(imp, dir+"/") || strings.HasPrefix(dir, imp+"/") ||
		strings.HasPrefix(dir, "nfsd") && strings.HasPrefix(imp, "nfsd/") ||
		strings.HasPrefix(dir, "datastore") && strings.HasPrefix(imp, "datastore") ||
		strings.HasPrefix(dir, "cluster/fsm") && strings.HasPrefix(imp, "cluster/fsm") ||
		strings.HasPrefix(dir, "vfs/vfstest") && imp == "vfs" || strings.HasPrefix(dir, "vfs/memfs") && imp == "vfs"
}

func longest[V any](rules map[string]V, dir string) (rule V) {
	best := -1
	for prefix, v := range rules {
		if (dir == prefix || strings.HasPrefix(dir, prefix+"/")) && len(prefix) > best {
			best, rule = len(prefix), v
		}
	}
	return rule
}

func covers(allowed []string, imp string) bool {
	for _, a := range allowed {
		if a == "*" || imp == a || strings.HasPrefix(imp, a+"/") {
			return true
		}
	}
	return false
}

func contains(list []string, s string) bool {
	return slices.Contains(list, s)
}

// walk parses the imports of every Go file of the project.
func walk(t *testing.T, fn func(dir, path string, test bool, imports []string)) {
	eachFile(t, func(dir, path string) {
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		var imports []string
		for _, i := range f.Imports {
			imp, err := strconv.Unquote(i.Path.Value)
			if err != nil {
				t.Fatal(err)
			}
			imports = append(imports, imp)
		}
		fn(dir, path, strings.HasSuffix(path, "_test.go"), imports)
	})
}

func eachFile(t *testing.T, fn func(dir, path string)) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if n := d.Name(); path != root && (strings.HasPrefix(n, ".") || n == "testdata" || n == "bin") {
				return filepath.SkipDir
			}
			return nil
		}
		if filepath.Ext(path) != ".go" {
			return nil
		}
		dir, err := filepath.Rel(root, filepath.Dir(path))
		if err != nil {
			return err
		}
		if info, err := os.Stat(path); err != nil || info.Size() == 0 {
			return err
		}
		fn(filepath.ToSlash(dir), path)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
