package web

import (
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

	"github.com/hawserfs/hawser/conf"
)

//go:embed manual.html
var manualTemplate string

var manualFrame = template.Must(template.New("manual").Parse(manualTemplate))

// manualIndex is the page that lists the other pages by topic.
const manualIndex = "README.md"

// manualFiles is empty until SetManual.
var manualFiles embed.FS

// SetManual sets the pages that all servers of the process show, and must precede their start. Only package main
// imports the manual, so that a change to a page does not invalidate the cached tests of the server's packages.
func SetManual(files embed.FS) { manualFiles = files }

// A manualPage is a page of the manual, or the result of a search.
type manualPage struct {
	Title    string
	Root     string        // the relative URL of the status page
	Body     template.HTML // the renderer omits raw HTML
	Sections []section

	Query   string
	Matches []match
}

// manual returns each page by its path below docs. The first call renders them.
var manual = sync.OnceValues(func() (map[string]manualPage, error) {
	pages := map[string]manualPage{}
	return pages, fs.WalkDir(manualFiles, ".", func(file string, _ fs.DirEntry, err error) error {
		if err == nil && path.Ext(file) == ".md" {
			pages[file], err = renderManualPage(file)
		}
		return err
	})
})

// serveManual serves /docs/NAME, so that the runbook of a problem is a relative URL.
func serveManual(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(r.PathValue("name"), manualIndex)
	if path.Ext(name) == ".svg" {
		w.Header().Set("Content-Security-Policy", drawingPolicy)
		http.ServeFileFS(w, r, manualFiles, name)
		return
	}
	pages, err := manual()
	if err != nil {
		http.Error(w, "Failed to render the manual: "+err.Error(), http.StatusInternalServerError)
		return
	}
	p, found := pages[name]
	if !found {
		http.Error(w, "The manual of this node's release has no such page. /docs/ lists its pages.", http.StatusNotFound)
		return
	}
	if query := strings.TrimSpace(r.FormValue("q")); query != "" && name == manualIndex {
		p = manualPage{Title: "Search", Root: p.Root, Query: query, Matches: search(pages, query)}
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_ = manualFrame.Execute(w, p) // the browser may have gone
}

// serveExample serves /conf/NAME, the files to which the manual links.
func serveExample(w http.ResponseWriter, r *http.Request) {
	content, err := conf.Examples.ReadFile(r.PathValue("name"))
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(content) // the browser may have gone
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
	unlinkOtherFiles(tree, path.Dir(file))
	var body strings.Builder
	err = markdown.Renderer().Render(&body, source, tree)
	heading, _, _ := strings.Cut(string(source), "\n")
	return manualPage{
		Title: strings.TrimPrefix(heading, "# "), Root: strings.Repeat("../", 1+strings.Count(file, "/")),
		Body: template.HTML(body.String()), Sections: sectionsOf(tree, source),
	}, err
}

// isOtherFile reports whether a link on a page in dir leads to a file that is neither in the manual nor an example.
func isOtherFile(dir, link string) bool {
	target := path.Join("docs", dir, link)
	example, inConf := strings.CutPrefix(target, "conf/")
	if inConf {
		_, err := conf.Examples.ReadFile(example)
		return err != nil
	}
	return !strings.HasPrefix(target+"/", "docs/")
}

// unlinkOtherFiles replaces each link to a file that the node does not serve with the text of the link.
func unlinkOtherFiles(parent ast.Node, dir string) {
	for n := parent.FirstChild(); n != nil; {
		next := n.NextSibling()
		if link, ok := n.(*ast.Link); ok && isOtherFile(dir, string(link.Destination)) {
			for link.HasChildren() {
				parent.InsertBefore(parent, link, link.FirstChild())
			}
			parent.RemoveChild(parent, link)
		} else {
			unlinkOtherFiles(n, dir)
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
