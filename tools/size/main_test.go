package main

import "testing"

const example = `// Package p is an example.
package p

import (
	"fmt"
	"io"
)

// A comment is no code.
const Text, other = ` + "`two\nlines`" + `, 1

/* Neither is
this. */
type T[K any] struct {
	Field, hidden K // this line has code
	Call          func(Argument int)
}

type I interface{ Method(Argument io.Reader) }

type private struct{ Field int }

func (*T[K]) Method() {}

func (private) Method() {}

func F() {
	type Local int

	fmt.Println()
}
`

func TestCodeLines(t *testing.T) {
	for source, want := range map[string]int{example: 14, "// Package p has only a comment.\npackage p\n": 0} {
		got, err := codeLines([]byte(source))
		if err != nil {
			t.Fatal(err)
		}
		if got != want {
			t.Errorf("got %d lines, want %d, in:\n%s", got, want, source)
		}
	}
}

func TestExportedNames(t *testing.T) {
	got, err := exportedNames([]byte(example))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"Text", "T", "T.Field", "T.Call", "T.Method", "I", "I.Method", "F"}
	if got != len(want) {
		t.Errorf("got %d names, want %v", got, want)
	}
}
