package web

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/browser"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// TestLayoutInChromium shows a cluster with a problem, a long path and a long export rule, in half-width tables
// and in a narrow window. No word may be broken, the page and the tables of exports, quotas and backups must fit without
// scrolling, the capacity's chart must be drawn, and the problem's link must open its runbook on the node.
func TestLayoutInChromium(t *testing.T) {
	testtier.FullOnly(t)
	browser.Need(t)
	measure, err := os.ReadFile("testdata/measure.js")
	if err != nil {
		t.Fatal(err)
	}
	var source fakeSource
	source.noQuorum.Store(true)
	s, err := Listen(loopback.Any(), conf.Web{}, source.endpoints(), history.NewSpace(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var page []byte // a busy machine may not finish the queries for every rendering
	answered := func() bool {
		page, err = s.page.render()
		return err == nil && bytes.Contains(page, []byte("Restore the quorum")) && bytes.Contains(page, []byte("astrophysics"))
	}
	testtier.Eventually(t, "the page has its answers", answered)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", contentPolicy)
		switch r.URL.Path {
		case "/":
			_, _ = w.Write(page)
		case "/assets/refresh.js":
			w.Header().Set("Content-Type", "text/javascript")
			_, _ = w.Write(measure)
		default:
			s.http.Handler.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	runbook := server.URL + "/docs/recovery.md#quorum-is-lost"
	want := `<body data-broken="" data-scrolls="false" data-runbook="` + runbook + `" data-chart="drawn">`
	for _, size := range []string{"1200,800", "500,800"} {
		dom := browser.DOM(t, server.URL, "--window-size="+size)
		if !strings.Contains(dom, want) {
			_, body, _ := strings.Cut(dom, "<body")
			t.Errorf("in a window of %s: got <body%.500s, want %s", size, body, want)
		}
	}
	if dom := browser.DOM(t, runbook); !strings.Contains(dom, ` id="quorum-is-lost">Quorum is lost</h`) {
		t.Errorf("the runbook's page lacks its heading:\n%.2000s", dom)
	}
}

// TestDiskFilterInChromium filters 300 disks by node, state and path. A reload must keep the filter and its focus,
// and must update the health although its text is selected.
func TestDiskFilterInChromium(t *testing.T) {
	testtier.FullOnly(t)
	browser.Need(t)
	refresh, refreshErr := assets.ReadFile("assets/refresh.js")
	filter, filterErr := os.ReadFile("testdata/filter.js")
	if err := errors.Join(refreshErr, filterErr); err != nil {
		t.Fatal(err)
	}
	p := NewPage((&fakeSource{moreDisks: 299}).endpoints(), history.NewSpace())
	defer p.Close()
	testtier.Eventually(t, "the page has the disks", func() bool {
		page, err := p.render()
		return err == nil && bytes.Contains(page, []byte("node11"))
	})
	mux := http.NewServeMux()
	mux.Handle("/{$}", p)
	mux.Handle("/assets/", http.FileServerFS(assets))
	mux.HandleFunc("/assets/refresh.js", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		_, _ = w.Write(append(refresh, filter...))
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	const want = `<body data-counts="300 25 1 1 0 24" data-no-match="false true false" data-reloaded="true 24 disk-filter" data-selected-health="All is well"`
	if dom := browser.DOM(t, server.URL, "--virtual-time-budget=2000"); !strings.Contains(dom, want) {
		_, body, _ := strings.Cut(dom, "<body")
		t.Errorf("got <body%.200s, want %s", body, want)
	}
}
