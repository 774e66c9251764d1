package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/tools/mutate/probe"
)

// probeImport follows the package clause of an instrumented file, on the same line.
const probeImport = `; import _probe "github.com/hawserfs/hawser/tools/mutate/probe"`

// A listedPackage is the part of the output of `go list -json` that type checking needs.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// buildTag is the tag with which the tests are built.
const buildTag = "mutation"

// goCommand runs a subcommand of go with the tests' build tag, and returns its output.
func goCommand(subcommand string, args ...string) ([]byte, error) {
	return output("go", append([]string{subcommand, "-tags=" + buildTag}, args...)...)
}

// output runs a program, and returns its output. An error includes the program's messages.
func output(name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", cmd, err, &messages)
	}
	return out, nil
}

// load parses the package in a directory, and checks its types.
func load(dir string) (*mutator, []*ast.File, error) {
	out, err := goCommand("list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles", "./"+dir)
	if err != nil {
		return nil, nil, err
	}
	exports := map[string]string{}
	var last listedPackage // a package follows its dependencies
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		last = listedPackage{}
		if err := list.Decode(&last); err != nil {
			return nil, nil, err
		}
		exports[last.ImportPath] = last.Export
	}
	m := &mutator{fset: token.NewFileSet(), info: &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Selections: map[*ast.SelectorExpr]*types.Selection{},
	}}
	var files []*ast.File
	for _, name := range last.GoFiles {
		file, err := parser.ParseFile(m.fset, filepath.Join(last.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, nil, err
		}
		files = append(files, file)
	}
	openExport := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	config := types.Config{Importer: importer.ForCompiler(m.fset, "gc", openExport)}
	m.pkg, err = config.Check(last.ImportPath, m.fset, files, m.info)
	return m, files, err
}

// instrument writes copies of a target's files, with all mutants, to the directory work. It returns
// the mutants, and the path of the overlay that makes go compile the copies.
func instrument(t target, work string) (mutants []mutant, overlay string, err error) {
	m, files, err := load(t.dir)
	if err != nil {
		return nil, "", err
	}
	copies := map[string]string{}
	unused := strings.Fields(t.code)
	for _, file := range files {
		path := m.fset.File(file.Pos()).Name()
		source, err := os.ReadFile(path)
		if err != nil {
			return nil, "", err
		}
		m.source, m.edits, m.names = source, nil, map[string]int{}
		for _, decl := range file.Decls {
			function, ok := decl.(*ast.FuncDecl)
			if !ok || function.Body == nil {
				continue
			}
			if t.instruments(filepath.Base(path), function.Name.Name) {
				m.mutateFunction(function)
				selectors := t.selectors(filepath.Base(path), function.Name.Name)
				unused = slices.DeleteFunc(unused, func(entry string) bool { return slices.Contains(selectors, entry) })
			}
		}
		if len(m.edits) == 0 {
			continue
		}
		m.insert(file.Name.End(), probeImport)
		copies[path] = filepath.Join(work, filepath.Base(path))
		if err := os.WriteFile(copies[path], m.edited(), 0o644); err != nil {
			return nil, "", err
		}
	}
	if len(unused) > 0 {
		return nil, "", fmt.Errorf("there is no function in %v: correct targets.go", unused)
	}
	if len(m.mutants) >= probe.MaxMutants {
		return nil, "", fmt.Errorf("%d mutants are too many: choose less code", len(m.mutants))
	}
	text, err := json.Marshal(struct{ Replace map[string]string }{copies})
	if err != nil {
		return nil, "", err
	}
	overlay = filepath.Join(work, "overlay.json")
	return m.mutants, overlay, os.WriteFile(overlay, text, 0o644)
}
