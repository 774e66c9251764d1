package web

import (
	"bytes"
	"cmp"
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"
	mdtext "github.com/yuin/goldmark/text"
)

//go:embed manual.html
var manualTemplate string

// manualIndex is the page that lists the other pages by topic.
const manualIndex = "README.md"

// manualFiles is empty until SetManual.
var manualFiles embed.FS

// SetManual sets the pages that all servers of the process show, and must precede their start. Only package main
// imports the manual, so that a change to a page does not invalidate the cached tests of the server's packages.
func SetManual(files embed.FS) { manualFiles = files }

// A manualPage is a rendered page of the manual.
type manualPage struct {
	Title string
	Body  template.HTML // the renderer omits raw HTML
}

// manual returns the HTML of each page by its file name. The first call renders them.
var manual = sync.OnceValues(func() (map[string][]byte, error) {
	files, err := fs.Glob(manualFiles, "*.md")
	if err != nil {
		return nil, err
	}
	frame := template.Must(template.New("manual").Parse(manualTemplate))
	rendered := map[string][]byte{}
	for _, file := range files {
		p, err := renderManualPage(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		var b bytes.Buffer
		if err := frame.Execute(&b, p); err != nil {
			return nil, err
		}
		rendered[file] = b.Bytes()
	}
	return rendered, nil
})

// serveManual serves /docs/NAME, so that the runbook of a problem is a relative URL.
func serveManual(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(r.PathValue("name"), manualIndex)
	if path.Ext(name) == ".svg" {
		http.ServeFileFS(w, r, manualFiles, name)
		return
	}
	pages, err := manual()
	switch {
	case err != nil:
		http.Error(w, "Failed to render the manual: "+err.Error(), http.StatusInternalServerError)
	case pages[name] == nil:
		http.Error(w, "The manual of this node's release has no such page. /docs/ lists its pages.", http.StatusNotFound)
	default:
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(pages[name]) // the browser may have gone
	}
}

func renderManualPage(file string) (manualPage, error) {
	source, err := manualFiles.ReadFile(file)
	if err != nil {
		return manualPage{}, err
	}
	// By default, a table aligns its cells with style attributes, which contentPolicy forbids.
	tables := extension.NewTable(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))
	markdown := goldmark.New(goldmark.WithExtensions(tables), goldmark.WithParserOptions(parser.WithAutoHeadingID()))
	tree := markdown.Parser().Parse(mdtext.NewReader(source), parser.WithContext(parser.NewContext(parser.WithIDs(anchors{}))))
	unlinkOtherFiles(tree)
	var body strings.Builder
	err = markdown.Renderer().Render(&body, source, tree)
	heading, _, _ := strings.Cut(string(source), "\n")
	return manualPage{Title: strings.TrimPrefix(heading, "# "), Body: template.HTML(body.String())}, err
}

// unlinkOtherFiles replaces each link to a file outside the manual's directory with the text of the link.
func unlinkOtherFiles(parent ast.Node) {
	for n := parent.FirstChild(); n != nil; {
		next := n.NextSibling()
		if link, ok := n.(*ast.Link); ok && bytes.HasPrefix(link.Destination, []byte("../")) {
			for link.HasChildren() {
				parent.InsertBefore(parent, link, link.FirstChild())
			}
			parent.RemoveChild(parent, link)
		} else {
			unlinkOtherFiles(n)
		}
		n = next
	}
}

// anchors names headings as GitHub does, because the manual's links are written for it. It counts each name's uses.
type anchors map[string]int

var notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)

// Generate implements parser.IDs.
func (a anchors) Generate(heading []byte, _ ast.NodeKind) []byte {
	name := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(string(heading)), ""), " ", "-")
	earlier := a[name]
	a[name]++
	if earlier > 0 {
		return fmt.Appendf(nil, "%s-%d", name, earlier)
	}
	return []byte(name)
}

// Put implements parser.IDs.
func (a anchors) Put(name []byte) { a[string(name)]++ }
