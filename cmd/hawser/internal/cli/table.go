package cli

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
)

// A table lines up tab-separated cells.
type table struct {
	*tabwriter.Writer
	text bytes.Buffer
	to   io.Writer
}

func newTable(w io.Writer) *table {
	t := &table{to: w}
	t.Writer = tabwriter.NewWriter(&t.text, 0, 0, 2, ' ', 0)
	return t
}

// Write takes one row, or a part of one. It escapes newlines inside the row, which only a
// name can contain, and bytes that are not UTF-8, because tabwriter interprets 0xff.
func (t *table) Write(p []byte) (int, error) {
	text := bytename.Printable(string(p))
	row := strings.Trim(text, "\n")
	_, err := io.WriteString(t.Writer, strings.Replace(text, row, oneLine(row), 1))
	return len(p), err
}

// flush writes the table, without the spaces that empty cells leave at the
// ends of lines.
func (t *table) flush() {
	// Writes to a bytes.Buffer cannot fail, and the reader of the output may have gone.
	_ = t.Flush()
	for line := range bytes.Lines(t.text.Bytes()) {
		_, _ = t.to.Write(append(bytes.TrimRight(line, " \n"), '\n'))
	}
}

// asTable returns a function that lines up what rows writes.
func asTable[T any](rows func(io.Writer, T)) func(io.Writer, T) {
	return func(w io.Writer, v T) {
		t := newTable(w)
		rows(t, v)
		t.flush()
	}
}

// asList is like asTable, but writes a line such as "no clients" instead of an empty table.
func asList[T any](none string, rows func(io.Writer, []T)) func(io.Writer, []T) {
	return func(w io.Writer, list []T) {
		if len(list) == 0 {
			fmt.Fprintln(w, none)
		} else {
			asTable(rows)(w, list)
		}
	}
}

// listingRows writes the heading and the rows of a listing to a table.
func listingRows(t io.Writer, l listing.Table) {
	fmt.Fprintln(t, strings.Join(l.Columns, "\t"))
	for _, row := range l.Rows {
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
}

// writeListing writes a listing without its warnings, which belong on standard error.
func writeListing(w io.Writer, l listing.Table) {
	if len(l.Rows) == 0 && l.None != "" {
		fmt.Fprintln(w, l.None)
	} else {
		asTable(listingRows)(w, l)
	}
	writeLines(w, l.Notes...)
}

// asListing returns a function that writes the listing of a result.
func asListing[T any](list func(T) listing.Table) func(io.Writer, T) {
	return func(w io.Writer, v T) { writeListing(w, list(v)) }
}

func writeLines(w io.Writer, lines ...string) {
	for _, line := range lines {
		fmt.Fprintln(w, oneLine(line))
	}
}
