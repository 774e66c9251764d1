// Package rulebook looks up a package's safety rules by name, for tests in other packages that
// disable them. Each package declares its rules as consecutive bits in rules.go, and does not
// export them.
package rulebook

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
)

// Bit returns the bit of a rule in a package of this module, such as ruleEpoch in
// cluster/fsm/volume. It panics if the rule does not exist, because the test would otherwise
// disable nothing. It parses the source, which must be available.
func Bit(pkg, name string) uint32 {
	bits, err := read(pkg)
	if err != nil {
		panic(fmt.Errorf("rulebook: the rules of %s: %w", pkg, err))
	}
	bit, ok := bits[name]
	if !ok {
		panic(fmt.Errorf("rulebook: %s has no rule %s", pkg, name))
	}
	return bit
}

func read(pkg string) (map[string]uint32, error) {
	root, err := moduleRoot()
	if err != nil {
		return nil, err
	}
	f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, filepath.FromSlash(pkg), "rules.go"), nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	bits := map[string]uint32{}
	for _, d := range f.Decls {
		if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.CONST && isRules(g) {
			for i, s := range g.Specs {
				for _, id := range s.(*ast.ValueSpec).Names {
					bits[id.Name] = 1 << i
				}
			}
		}
	}
	return bits, nil
}

// isRules reports whether a declaration begins with a rule that is 1 << iota.
func isRules(g *ast.GenDecl) bool {
	first := g.Specs[0].(*ast.ValueSpec)
	typ, ok := first.Type.(*ast.Ident)
	if !ok || typ.Name != "rule" || len(first.Values) != 1 {
		return false
	}
	shift, ok := first.Values[0].(*ast.BinaryExpr)
	if !ok || shift.Op != token.SHL {
		return false
	}
	by, ok := shift.Y.(*ast.Ident)
	return ok && by.Name == "iota"
}

func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", fmt.Errorf("there is no go.mod above: %w", os.ErrNotExist)
		}
		dir = up
	}
}
