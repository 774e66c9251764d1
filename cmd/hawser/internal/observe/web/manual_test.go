package web

import (
	"bytes"
	"cmp"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/docs"
)

func init() { SetManual(docs.Files) }

// TestManualLinks renders the manual. Each link and image must lead to a page and heading, or a drawing,
// that the node itself serves, and no text may be lost because it looks like HTML. Comments may be.
func TestManualLinks(t *testing.T) {
	pages, err := manual()
	if err != nil {
		t.Fatal(err)
	}
	reference := regexp.MustCompile(`<(?:a href|img src)="([^"]*)"`)
	links := 0
	for name, html := range pages {
		_, body, _ := strings.Cut(string(html), "<article>")
		source, _ := docs.Files.ReadFile(name) // manual has read it
		if strings.Count(body, "raw HTML omitted") > bytes.Count(source, []byte("<!--")) {
			t.Errorf("%s has HTML, which a node does not show: put it in backquotes", name)
		}
		for _, m := range reference.FindAllStringSubmatch(body, -1) {
			links++
			file, anchor, _ := strings.Cut(m[1], "#")
			file = cmp.Or(file, name)
			if _, err := fs.Stat(docs.Files, file); err != nil && !strings.Contains(file, "://") {
				t.Errorf("%s links to %s, which a node does not serve", name, m[1])
			} else if err == nil && anchor != "" && !bytes.Contains(pages[file], []byte(` id="`+anchor+`"`)) {
				t.Errorf("%s links to %s, which has no such heading", name, m[1])
			}
		}
	}
	if links < len(pages) || !bytes.Contains(pages["monitoring.md"], []byte("conf/grafana-dashboard.json")) {
		t.Errorf("got %d links in %d pages; a link to another directory must keep its text", links, len(pages))
	}
}

// TestManualIndex requests the manual without the name of a page. The reply must have groups, and link to every page.
func TestManualIndex(t *testing.T) {
	pages, err := manual()
	if err != nil {
		t.Fatal(err)
	}
	reply := httptest.NewRecorder()
	serveManual(reply, httptest.NewRequest(http.MethodGet, "/docs/", nil))
	index := reply.Body.String()
	if !strings.Contains(index, "<h2") {
		t.Errorf("the index has no groups:\n%s", index)
	}
	for name := range pages {
		if name != manualIndex && !strings.Contains(index, `href="`+name+`"`) {
			t.Errorf("docs/%s does not link to %s", manualIndex, name)
		}
	}
}
