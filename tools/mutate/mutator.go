package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
)

// A mutant is one change of the code.
type mutant struct {
	number int // what activates it in package probe
	// name has the function and the change. It has no line number, so that it outlasts changes
	// elsewhere in the file.
	name  string
	file  string
	lines span // of the expression or statement
	// equivalent means that the mutant is listed as one that no test can kill.
	equivalent bool
}

// An edit replaces the bytes in [from, to) of a file.
type edit struct {
	from, to int
	text     string
}

// A mutator finds the mutants of a package, and inserts a probe for each.
type mutator struct {
	fset    *token.FileSet
	pkg     *types.Package
	info    *types.Info
	mutants []mutant

	source   []byte         // of the current file
	edits    []edit         // of the current file; those at one offset are in the order of their text
	names    map[string]int // how often each name has been given in the current file
	function *ast.FuncDecl
}

// boundaries has, for each comparison, its probe and the operator of its mutant.
var boundaries = map[token.Token]struct{ probe, mutated string }{
	token.LSS: {"Less", "<="}, token.LEQ: {"AtMost", "<"}, token.GTR: {"Greater", ">="}, token.GEQ: {"AtLeast", ">"},
}

// extremes has, for min and max, the probe and the function of the mutant.
var extremes = map[string]struct{ probe, mutated string }{"min": {"Min", "max"}, "max": {"Max", "min"}}

// ignoredCalls are not mutated, and neither are their arguments. They build messages, size
// allocations or are test switches, or they are mutexes, which the race detector checks.
var ignoredCalls = []string{
	"fmt.Errorf", "fmt.Sprintf", "cluster.Errorf", "slog.Debug", "slog.Info", "slog.Warn", "slog.Error", "panic", "make",
	"mutation.Holds", "mutation.Broken", "sync.Lock", "sync.Unlock", "sync.RLock", "sync.RUnlock",
}

func (m *mutator) mutateFunction(function *ast.FuncDecl) {
	m.function = function
	m.mutateChildren(function.Body)
}

func (m *mutator) mutateChildren(parent ast.Node) {
	ast.Inspect(parent, func(n ast.Node) bool {
		if n != nil && n != parent {
			m.mutate(n, parent)
		}
		return n == parent
	})
}

// mutate inserts the probes of a node, around those of its children.
func (m *mutator) mutate(n, parent ast.Node) {
	if m.isIgnored(n) {
		return
	}
	var endings []string
	surround := func(change, beginning, ending string) {
		m.insert(n.Pos(), fmt.Sprintf(beginning, m.add(n, change)))
		endings = append(endings, ending)
	}
	for _, value := range m.fixedValues(n, parent) {
		surround(value, "_probe.Value(%d, ", ", "+value+")")
	}
	if canOmit(n, parent) {
		surround("omitted", "if _probe.Runs(%d) { ", " }")
	}
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if b, ok := boundaries[n.Op]; ok {
			surround(b.mutated, "_probe."+b.probe+"(%d, ", ")")
			m.replace(n.OpPos, n.OpPos+token.Pos(len(n.Op.String())), ",")
		}
	case *ast.CallExpr:
		if e, ok := extremes[m.callee(n)]; ok && len(n.Args) == 2 {
			m.replace(n.Pos(), n.Lparen+1, fmt.Sprintf("_probe.%s(%d, ", e.probe, m.add(n, e.mutated)))
		}
	case *ast.SelectorExpr:
		other := m.similarField(n)
		switch {
		case other == "":
		case m.isPlainRead(n, parent):
			surround(other, "_probe.Value(%d, ", ", "+other+")")
		case m.info.Types[n].Addressable():
			surround(other, "(*_probe.Value(%d, &", ", &"+other+"))")
		}
	}
	m.mutateChildren(n)
	for _, ending := range slices.Backward(endings) {
		m.insert(n.End(), ending)
	}
}

// isIgnored reports whether a node is a constant or one of ignoredCalls.
func (m *mutator) isIgnored(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.ExprStmt:
		return m.isIgnored(n.X)
	case *ast.DeferStmt:
		return m.isIgnored(n.Call)
	case *ast.CallExpr:
		return m.info.Types[n].Value != nil || slices.Contains(ignoredCalls, m.callee(n))
	case ast.Expr:
		return m.info.Types[n].Value != nil
	}
	return false
}

// callee returns the name of a call's function or method, after that of its package if it has one.
func (m *mutator) callee(call *ast.CallExpr) string {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	switch object := m.info.Uses[name]; {
	case object == nil:
		return ""
	case object.Pkg() == nil:
		return object.Name()
	default:
		return object.Pkg().Name() + "." + object.Name()
	}
}

// fixedValues returns the constants that replace a node in its mutants. A part of a condition gets
// the value that drops it, and a whole condition gets both values.
func (m *mutator) fixedValues(n, parent ast.Node) []string {
	expr, ok := n.(ast.Expr)
	if !ok || !m.isBool(expr) {
		return nil
	}
	operator := token.ILLEGAL
	if binary, ok := n.(*ast.BinaryExpr); ok {
		operator = binary.Op
	}
	switch parent := parent.(type) {
	case *ast.BinaryExpr:
		switch parent.Op {
		case operator: // a part of a longer chain
		case token.LAND:
			return []string{"true"}
		case token.LOR:
			return []string{"false"}
		}
	case *ast.IfStmt, *ast.CaseClause, *ast.ReturnStmt:
		switch operator { // the mutants of the parts are harder to notice than the other value
		case token.LAND:
			return []string{"false"}
		case token.LOR:
			return []string{"true"}
		}
		return []string{"true", "false"}
	}
	return nil
}

func (m *mutator) isBool(e ast.Expr) bool {
	t := m.info.Types[e]
	return t.IsValue() && (t.Type == types.Typ[types.Bool] || t.Type == types.Typ[types.UntypedBool])
}

// canOmit reports whether a node is a statement of its own that declares nothing.
func canOmit(n, parent ast.Node) bool {
	switch parent := parent.(type) {
	case *ast.BlockStmt, *ast.CaseClause:
	case *ast.CommClause:
		if n == parent.Comm {
			return false
		}
	default:
		return false
	}
	switch n := n.(type) {
	case *ast.AssignStmt:
		return n.Tok != token.DEFINE
	case *ast.ExprStmt, *ast.IncDecStmt, *ast.DeferStmt:
		return true
	}
	return false
}

// add records the mutant that makes a change to a node, and returns its number.
func (m *mutator) add(n ast.Node, change string) int {
	const shown = 100 // bytes of the node's text
	at := m.fset.Position(n.Pos())
	text := strings.Join(strings.Fields(string(m.source[at.Offset:m.offset(n.End())])), " ")
	if len(text) > shown {
		text = text[:shown] + "..."
	}
	name := fmt.Sprintf("%s: %s => %s", m.function.Name, text, change)
	m.names[name]++
	if m.names[name] > 1 {
		name = fmt.Sprintf("%s (%d)", name, m.names[name])
	}
	lines := span{first: at.Line, last: m.fset.Position(n.End()).Line}
	m.mutants = append(m.mutants, mutant{number: len(m.mutants) + 1, name: name, file: filepath.Base(at.Filename), lines: lines})
	return len(m.mutants)
}

func (m *mutator) offset(pos token.Pos) int { return m.fset.Position(pos).Offset }

func (m *mutator) insert(at token.Pos, text string) { m.replace(at, at, text) }

func (m *mutator) replace(from, to token.Pos, text string) {
	m.edits = append(m.edits, edit{m.offset(from), m.offset(to), text})
}

// edited returns the current file with its edits. Each line keeps its number.
func (m *mutator) edited() (text []byte) {
	slices.SortStableFunc(m.edits, func(a, b edit) int { return cmp.Or(a.from-b.from, a.to-b.to) })
	copied := 0
	for _, e := range m.edits {
		text = append(text, m.source[copied:e.from]...)
		text = append(text, e.text...)
		copied = e.to
	}
	return append(text, m.source[copied:]...)
}
