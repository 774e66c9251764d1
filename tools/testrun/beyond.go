package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// tierAware has the selectors through which a test can do more in the wide tier than in the gate.
// A package with a bare dot stands for all its names.
var tierAware = []string{"testtier.FullOnly", "testtier.Slow", "testtier.Gate", "s3test."}

// printBeyondGate prints the arguments of `go test` that select, in some directories, the tests that
// the gate skips or shortens. It fails if there are none, because `go test` would then choose others.
func printBeyondGate(out io.Writer, dirs []string) error {
	var tests, packages []string
	for _, dir := range dirs {
		found, err := beyondGate(dir)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			tests = append(tests, found...)
			packages = append(packages, dir)
		}
	}
	if len(tests) == 0 {
		return errors.New("the gate runs all these tests")
	}
	slices.Sort(tests)
	_, err := fmt.Fprintf(out, "-run ^(%s)$ %s\n", strings.Join(slices.Compact(tests), "|"), strings.Join(packages, " "))
	return err
}

// beyondGate returns the tests of a directory that can reach one of tierAware. It follows names
// and not types, so it may return too many.
func beyondGate(dir string) ([]string, error) {
	users, err := usersOfNames(dir)
	if err != nil {
		return nil, err
	}
	reached := map[string]bool{}
	for queue := slices.Clone(tierAware); len(queue) > 0; queue = queue[1:] {
		for _, name := range users[queue[0]] {
			if !reached[name] {
				reached[name] = true
				queue = append(queue, name)
			}
		}
	}
	if reached["TestMain"] || reached["init"] {
		return nil, fmt.Errorf("%s asks for the tier before its tests run", dir)
	}
	isHelper := func(name string) bool { return !strings.HasPrefix(name, "Test") && !strings.HasPrefix(name, "Fuzz") }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(reached)), isHelper), nil
}

// usersOfNames returns, for each identifier and selector in a directory's test files, the top-level
// functions and variables that contain it.
func usersOfNames(dir string) (map[string][]string, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	users := map[string][]string{}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch decl := n.(type) {
			case *ast.FuncDecl:
				noteUses(users, decl.Name, decl)
			case *ast.ValueSpec:
				for _, name := range decl.Names {
					noteUses(users, name, decl)
				}
			default:
				return true
			}
			return false
		})
	}
	return users, nil
}

func noteUses(users map[string][]string, user *ast.Ident, decl ast.Node) {
	note := func(name string) { users[name] = append(users[name], user.Name) }
	for n := range ast.Preorder(decl) {
		switch n := n.(type) {
		case *ast.Ident:
			note(n.Name)
		case *ast.SelectorExpr:
			if qualifier, ok := n.X.(*ast.Ident); ok {
				note(qualifier.Name + ".")
				note(qualifier.Name + "." + n.Sel.Name)
			}
		}
	}
}
