package web

import (
	"bytes"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/docs"
)

func init() { SetManual(docs.Files) }

// fetch returns what a node serves at a URL, or "" if it serves nothing there. Its status page is a stand-in.
func fetch(address string) string {
	reply := httptest.NewRecorder()
	status := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("status")) })
	routes(status).ServeHTTP(reply, httptest.NewRequest(http.MethodGet, address, nil))
	if reply.Code != http.StatusOK {
		return ""
	}
	return reply.Body.String()
}

// TestManualLinks requests each page, and follows its links and images as a browser does. Each must lead to a file and a
// heading that the node itself serves, and no text may be lost because it looks like HTML. Comments may be.
func TestManualLinks(t *testing.T) {
	pages, err := manual()
	if err != nil {
		t.Fatal(err)
	}
	reference := regexp.MustCompile(`<(?:a|img|link|form)\b[^>]* (?:href|src|action)="([^"]*)"`)
	served := map[string]string{}
	for name := range pages {
		base := &url.URL{Path: "/docs/" + name}
		page := fetch(base.Path)
		source, _ := docs.Files.ReadFile(name) // manual has read it
		if strings.Count(page, "raw HTML omitted") > bytes.Count(source, []byte("<!--")) {
			t.Errorf("%s has HTML, which a node does not show: put it in backquotes", name)
		}
		for _, m := range reference.FindAllStringSubmatch(page, -1) {
			target, err := base.Parse(html.UnescapeString(m[1]))
			if err != nil {
				t.Fatal(err)
			}
			if target.Host != "" {
				continue
			}
			if served[target.Path] == "" {
				served[target.Path] = fetch(target.Path)
			}
			if content := served[target.Path]; content == "" {
				t.Errorf("%s links to %s, which a node does not serve", name, m[1])
			} else if target.Fragment != "" && !strings.Contains(content, ` id="`+target.Fragment+`"`) {
				t.Errorf("%s links to %s, which has no such heading", name, m[1])
			}
		}
	}
	if !strings.Contains(served["/conf/grafana-dashboard.json"], "panels") {
		t.Errorf("the %d files to which the manual links lack the example of a dashboard", len(served))
	}
}

func TestLinksToOtherFiles(t *testing.T) {
	for _, c := range []struct {
		dir, link string
		want      bool
	}{
		{".", "dev/testing.md#x", false},
		{".", "#heading", false},
		{".", "https://example.com/", false},
		{".", "../conf/hawser.service", false},
		{".", "../conf/conf.go", true},
		{".", "../README.md", true},
		{"dev", "../README.md", false},
		{"dev", "../../conf/hawser.service", false},
		{"dev", "../../CHANGELOG.md", true},
	} {
		if got := isOtherFile(c.dir, c.link); got != c.want {
			t.Errorf("%s in %s: got %v, want %v", c.link, c.dir, got, c.want)
		}
	}
}

// TestManualIndex requests the manual without the name of a page. The reply must have groups, list
// their headings, and link to every page.
func TestManualIndex(t *testing.T) {
	pages, err := manual()
	if err != nil {
		t.Fatal(err)
	}
	index := fetch("/docs/")
	if groups := strings.Count(index, "<h2"); groups == 0 || strings.Count(index, `<a class="level2"`) != groups {
		t.Errorf("the index has no groups, or does not list their headings:\n%s", index)
	}
	for name := range pages {
		if name != manualIndex && !strings.Contains(index, `href="`+name) {
			t.Errorf("docs/%s does not link to %s", manualIndex, name)
		}
	}
}

func TestSearch(t *testing.T) {
	pages := map[string]manualPage{
		"a.md":     {Title: "Operations", Sections: []section{{Anchor: "mention", text: "First.\nYou can replace a disk.\n"}, {Anchor: "half", text: "A disk policy."}}},
		"dev/b.md": {Title: "Disks", Sections: []section{{Anchor: "heading", Heading: "Replacing disks"}}},
	}
	for query, want := range map[string][]string{
		"Replace a disk": {"dev/b.md#heading ", "a.md#mention You can replace a disk.\n"}, "replace tape": nil, "the": nil,
		"How do I replace a disk?": {"dev/b.md#heading ", "a.md#mention You can replace a disk.\n"}, `"" ?`: nil,
		`"policies"`: {"a.md#half A disk policy."}, "policy": {"a.md#half A disk policy."},
	} {
		var got []string
		for _, m := range search(pages, query) {
			got = append(got, m.File+"#"+m.Anchor+" "+m.Excerpt)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", query, got, want)
		}
	}
	for query, want := range map[string]string{"replace+a+disk": `<a href="[^"]*#[^"]*disk`, "restore": `<a href="[^"]*#[^"]*restor`, "%3Cb%3Ezzz": "&lt;b&gt;zzz(?s:.*)No section"} {
		if page := fetch("/docs/?q=" + query); !regexp.MustCompile(want).MatchString(page) {
			t.Errorf("the result of %s does not match %s:\n%s", query, want, page)
		}
	}
}
