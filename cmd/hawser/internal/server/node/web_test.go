package node

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/browser"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/loopback"
)

// markup is a valid file name and client name.
const markup = "<img src=x onerror=alert(1)>"

func needProgram(t *testing.T, name string) {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		testtier.Missing(t, name)
	}
}

// startHostileClient locks a file in a directory with a quota, and keeps writing and reading
// it. The client, the directory and the file have markup in their names.
func startHostileClient(t *testing.T, n *testNode) (stop func()) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n.serving()
	ctx := within(t)
	c, err := client.Dial(ctx, n.conf.Listen.NFS[0], client.Options{Owner: []byte("client" + markup + "\"'</table><script>alert(1)</script>\x1b[2J\xff")})
	check(err)
	t.Cleanup(func() { _ = c.Abort() })
	dir, err := c.Walk(ctx, "/main")
	check(err)
	dir, err = c.Mkdir(ctx, dir, "dir"+markup, 0o755)
	check(err)
	_, err = n.SetQuota(ctx, api.QuotaRequest{Path: "/main/dir" + markup, Size: new(uint64(1 << 30)), Files: new(uint64(10))})
	check(err)
	f, err := c.CreateFile(ctx, dir, "file"+markup+"\u202e\n", 0o644)
	check(err)
	check(f.Lock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 10}))
	data := content(1, 64<<10)
	check(f.WriteAll(ctx, 0, data))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, 100*time.Millisecond) {
			err := f.WriteAll(ctx, 0, data)
			if err == nil {
				_, err = f.ReadAll(ctx)
			}
			if err != nil && ctx.Err() == nil {
				t.Error(err)
				return
			}
		}
	})
	t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

// browse returns a page's DOM after its script has refreshed it twice, in virtual time.
func browse(t *testing.T, address string) string {
	t.Helper()
	dom := strings.ReplaceAll(browser.DOM(t, address, "--virtual-time-budget=12000"), "<wbr>", "")
	if strings.Count(dom, "<script") != 1 || strings.Contains(dom, `<img src="x"`) || strings.ContainsAny(dom, "\u202e\x1b") {
		t.Fatalf("want the page, with every name as text:\n%s", dom)
	}
	return dom
}

// awaitSections browses until each section, given by its id, contains its texts.
func awaitSections(t *testing.T, address string, want map[string][]string) {
	t.Helper()
	eventually(t, "the page shows the cluster's state", func() bool {
		dom := browse(t, address)
		for id, texts := range want {
			_, section, _ := strings.Cut(dom, `<section id="`+id+`"`)
			section, _, _ = strings.Cut(html.UnescapeString(section), "</section>")
			if slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(section, s) }) {
				t.Logf("section %s does not have %q yet: %.600s", id, texts, section)
				return false
			}
		}
		return strings.Contains(dom, `role="alert" hidden`)
	})
}

// browseThrough browses a page through a proxy that sends the nth load to the nth host.
// An empty host drops the connection, and the last host takes all further loads.
func browseThrough(t *testing.T, hosts ...string) string {
	t.Helper()
	var loads atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hosts[0]
		if r.URL.Path == "/" {
			host = hosts[min(int(loads.Add(1)), len(hosts))-1]
		}
		if host == "" {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Connection", "close") // Chromium retries on a reused connection
		httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: host}).ServeHTTP(w, r)
	}))
	defer proxy.Close()
	return browse(t, proxy.URL)
}

func awaitPageText(t *testing.T, c conf.Config, text string) {
	t.Helper()
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, "the page has "+text, func() bool {
		resp, err := web.Get("http://" + c.Listen.Web)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		return err == nil && strings.Contains(string(page), text)
	})
}

// TestPageForecastsFromSavedHistory starts a node whose file says that its use has grown by an exbibyte in two days.
func TestPageForecastsFromSavedHistory(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	c.Listen.Web, c.Health.DiskTimeout = loopback.Addr(t), patience
	startSingle(t, c, api.Class{Consistency: "strict", Copies: 1}).stop()
	var file bytes.Buffer
	zipper := gzip.NewWriter(&file)
	fmt.Fprintf(zipper, `{"version": 1, "saved": %q, "space": [{"class": "copies=1", "samples": [{"growth": %d, "watched_ns": %d}]}]}`,
		time.Now().Format(time.RFC3339), int64(1<<60), 2*history.Day)
	if err := errors.Join(zipper.Close(), os.WriteFile(filepath.Join(c.Node.Data, history.FileName), file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	start(t, c)
	awaitPageText(t, c, "Full within a day")
}

// TestHistorySurvivesRestart gives a node a point of activity, has its web page record the usable space,
// and restarts it. The new process must have both that point and that sample.
func TestHistorySurvivesRestart(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	c.Listen.Web, c.Health.DiskTimeout = loopback.Addr(t), patience
	n := startSingle(t, c, api.Class{Consistency: "strict", Copies: 1})
	awaitPageText(t, c, "Chart: copies=1")
	point := monitor.Point{Time: time.Now().Add(-30 * time.Minute), Read: 42}
	n.monitor.RestorePoints([]monitor.Point{point})
	n.stop()

	n = start(t, c)
	eventually(t, "the node has its earlier history", func() bool {
		h, err := n.History(t.Context(), time.Time{})
		hasPoint := err == nil && len(h.Nodes) == 1 && len(h.Nodes[0].Points) > 0 && h.Nodes[0].Points[0].Read == point.Read
		trends := n.space.Record(n.backend.LocalStatus().Cluster)
		return hasPoint && len(trends) == 1 && trends[0].Samples[0].At < 0
	})
}

func TestWebPageInChromium(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	browser.Need(t)
	const token = "0123456789abcdef"
	tokenFile := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(tokenFile, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	x := startCluster(t, 3, func(i int, c *conf.Config) {
		if c.Listen.Web = loopback.Addr(t); i == 0 {
			c.Web.TokenFile = tokenFile
		}
	})
	stop := startHostileClient(t, x.nodes[1])
	page := "http://admin:" + token + "@" + x.confs[0].Listen.Web
	awaitSections(t, page, map[string][]string{
		"health": {"All is well"}, "activity": {"Chart: Throughput"}, "nodes": {"n1", "n2", "n3"}, "disks": {"on n3"}, "volumes": {"main"},
		"quotas": {"dir" + markup, "1.0 GiB"}, "files": {"file" + markup}, "busiest": {"client" + markup}, "clients": {"client" + markup},
		"locks": {"file" + markup + `\u202e\n`, "client" + markup}, "events": {"hawser started"},
		"capacity": {"Chart: copies=3", "No forecast yet"},
	})
	stop()

	n2, n3 := x.confs[1].Listen.Web, x.confs[2].Listen.Web
	if dom := browseThrough(t, n2, ""); !strings.Contains(dom, `role="alert">This page is stale`) {
		t.Errorf("the page is not marked stale after a failed refresh:\n%.2000s", dom)
	}
	eventually(t, "the page updates itself after a failed refresh", func() bool {
		dom := browseThrough(t, n2, "", n3)
		return strings.Contains(dom, `role="alert" hidden`) && strings.Contains(dom, "Seen from n3")
	})

	x.nodes[2].stop()
	awaitSections(t, page, map[string][]string{
		"health": {"Warning", "node n3 is down", "Start node n3", `href="docs/recovery.md#a-node-is-down"`},
		"nodes":  {">down<"}, "disks": {">down<"},
	})
	x.nodes[1].stop()
	awaitSections(t, page, map[string][]string{"health": {"Critical", "Restore the quorum"}, "nodes": {"last known"}, "events": {"n3"}})
}
