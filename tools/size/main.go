// Command size prints the lines of product code and the number of exported names, in the working tree and
// in a commit. It runs in the repository's root:
//
//	go run ./tools/size COMMIT
//
// Product code is the module's packages that cmd/hawser imports, without tests, comments, blank lines, package
// clauses and imports. Exported names are those that other modules can use, including methods and fields.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

type size struct{ lines, names int }

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: size COMMIT")
	}
	now, err := measure(".")
	if err != nil {
		log.Fatal(err)
	}
	const format = "%-14s %22v %15v\n"
	fmt.Printf(format, "", "lines of product code", "exported names")
	fmt.Printf(format, "now", now.lines, now.names)
	released, err := measureCommit(os.Args[1])
	if err != nil {
		log.Printf("the last release cannot be measured: %v", err)
		return
	}
	fmt.Printf(format, "last release", released.lines, released.names)
	fmt.Printf(format, "change", fmt.Sprintf("%+d", now.lines-released.lines), fmt.Sprintf("%+d", now.names-released.names))
}

func measureCommit(commit string) (size, error) {
	dir, err := os.MkdirTemp("", "size")
	if err != nil {
		return size{}, err
	}
	defer os.RemoveAll(dir)
	archive := filepath.Join(dir, "source.tar")
	if _, err := run(".", "git", "archive", "-o", archive, commit); err != nil {
		return size{}, err
	}
	if _, err := run(dir, "tar", "xf", archive); err != nil {
		return size{}, err
	}
	return measure(dir)
}

// measure returns the size of the module in dir.
func measure(dir string) (s size, _ error) {
	product, err := listPackages(dir, "-deps", "./cmd/hawser")
	if err != nil {
		return s, err
	}
	if s.lines, err = sum(product, codeLines); err != nil {
		return s, err
	}
	all, err := listPackages(dir, "./...")
	if err != nil {
		return s, err
	}
	s.names, err = sum(slices.DeleteFunc(all, goPackage.isPrivate), exportedNames)
	return s, err
}

// A goPackage has the fields of `go list -json` that are needed.
type goPackage struct {
	Dir, ImportPath, Name string
	GoFiles               []string
	Module                struct{ Main bool }
}

func (p goPackage) isPrivate() bool {
	return p.Name == "main" || strings.Contains(p.ImportPath+"/", "/internal/")
}

// listPackages returns the packages of the module in dir that `go list` selects with args.
func listPackages(dir string, args ...string) (list []goPackage, _ error) {
	out, err := run(dir, "go", append([]string{"list", "-json=Dir,ImportPath,Name,GoFiles,Module"}, args...)...)
	if err != nil {
		return nil, err
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p goPackage
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		if p.Module.Main {
			list = append(list, p)
		}
	}
	return list, nil
}

func run(dir, program string, args ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", cmd, err, stderr.String())
	}
	return out, nil
}

// sum adds up what count returns for the source of each file of some packages.
func sum(packages []goPackage, count func(source []byte) (int, error)) (total int, _ error) {
	for _, p := range packages {
		for _, name := range p.GoFiles {
			path := filepath.Join(p.Dir, name)
			source, err := os.ReadFile(path)
			if err != nil {
				return 0, err
			}
			n, err := count(source)
			if err != nil {
				return 0, fmt.Errorf("%s: %w", path, err)
			}
			total += n
		}
	}
	return total, nil
}

// codeLines counts the lines after the imports that have a token or a part of one.
func codeLines(source []byte) (int, error) {
	files := token.NewFileSet()
	head, err := parser.ParseFile(files, "", source, parser.ImportsOnly)
	if err != nil {
		return 0, err
	}
	body := source[files.Position(head.End()).Offset:]
	file := files.AddFile("", -1, len(body))
	var s scanner.Scanner
	s.Init(file, body, nil, 0)
	lines := map[int]bool{}
	for pos, kind, text := s.Scan(); kind != token.EOF; pos, kind, text = s.Scan() {
		if kind == token.SEMICOLON { // the scanner inserts most of them
			continue
		}
		for i := range strings.Count(text, "\n") + 1 {
			lines[file.Line(pos)+i] = true
		}
	}
	return len(lines), nil
}

// exportedNames counts a file's exported declarations, and the exported methods and fields of exported types.
func exportedNames(source []byte) (n int, _ error) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		return 0, err
	}
	ast.FileExports(file)
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			if node.Recv == nil || namesExportedType(node.Recv.List[0].Type) {
				n++
			}
			return false
		case *ast.ValueSpec:
			n += len(slices.DeleteFunc(node.Names, func(name *ast.Ident) bool { return !name.IsExported() }))
			return false
		case *ast.TypeSpec:
			n++
			node.TypeParams = nil
		case *ast.Field:
			n += len(node.Names)
		case *ast.FuncType:
			return false
		}
		return true
	})
	return n, nil
}

// namesExportedType reports whether the type of a receiver is exported.
func namesExportedType(receiver ast.Expr) bool {
	for node := range ast.Preorder(receiver) {
		if name, ok := node.(*ast.Ident); ok {
			return name.IsExported()
		}
	}
	return false
}
