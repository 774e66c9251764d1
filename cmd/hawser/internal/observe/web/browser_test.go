package web

import (
	"bytes"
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
// and in a narrow window. No word may be broken, the page and the half-width table of exports must fit without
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
