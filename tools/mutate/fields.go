package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// similarField returns the text of a field that could be mistaken for the selected one, or nothing.
// That is the closest field of the same type in the same struct. If there is none, it is a field of
// the same type that the function reaches from the same variable.
func (m *mutator) similarField(selected *ast.SelectorExpr) string {
	variable, _ := m.fieldPath(selected)
	if variable == nil {
		return ""
	}
	if sibling := m.closestSibling(selected); sibling != "" {
		return types.ExprString(selected.X) + "." + sibling
	}
	for n := range ast.Preorder(m.function.Body) {
		other, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		otherVariable, direct := m.fieldPath(other)
		if otherVariable != variable || !direct || !types.Identical(m.info.TypeOf(other), m.info.TypeOf(selected)) {
			continue
		}
		if text := types.ExprString(other); text != types.ExprString(selected) {
			return text
		}
	}
	return ""
}

// fieldPath returns the variable at the start of a chain of fields such as a.b.c, or nil for any
// other expression. direct means that the chain follows no pointer but that variable.
func (m *mutator) fieldPath(e *ast.SelectorExpr) (variable types.Object, direct bool) {
	selection := m.info.Selections[e]
	if selection == nil || selection.Kind() != types.FieldVal {
		return nil, false
	}
	switch x := e.X.(type) {
	case *ast.Ident:
		return m.info.Uses[x], len(selection.Index()) == 1 || !selection.Indirect()
	case *ast.SelectorExpr:
		variable, direct = m.fieldPath(x)
		return variable, direct && !selection.Indirect()
	}
	return nil, false
}

// closestSibling returns the name of the field of the same type that is declared closest to the
// selected field, or nothing.
func (m *mutator) closestSibling(selected *ast.SelectorExpr) string {
	selection := m.info.Selections[selected]
	var fields []*types.Var
	owner, at := selection.Recv(), 0
	for _, at = range selection.Index() {
		if pointer, ok := owner.Underlying().(*types.Pointer); ok {
			owner = pointer.Elem()
		}
		fields = slices.Collect(owner.Underlying().(*types.Struct).Fields())
		owner = fields[at].Type()
	}
	for distance := 1; distance < len(fields); distance++ {
		for _, i := range []int{at - distance, at + distance} {
			if i < 0 || i >= len(fields) || !types.Identical(fields[i].Type(), selection.Type()) {
				continue
			}
			// The field may be private to another package, or hidden by an outer field.
			found, _, _ := types.LookupFieldOrMethod(selection.Recv(), true, m.pkg, fields[i].Name())
			if found == fields[i] {
				return found.Name()
			}
		}
	}
	return ""
}

// isPlainRead reports whether a field is only read, and has a value that a probe can compare.
func (m *mutator) isPlainRead(field *ast.SelectorExpr, parent ast.Node) bool {
	isPointer := false
	switch m.info.TypeOf(field).Underlying().(type) {
	case *types.Pointer:
		isPointer = true
	case *types.Basic:
	default:
		return false
	}
	switch parent := parent.(type) {
	case *ast.AssignStmt:
		return !slices.Contains(parent.Lhs, ast.Expr(field))
	case *ast.UnaryExpr:
		return parent.Op != token.AND
	case *ast.SelectorExpr: // a method may take the field's address
		return isPointer
	case *ast.IncDecStmt, *ast.RangeStmt:
		return false
	}
	return true
}
