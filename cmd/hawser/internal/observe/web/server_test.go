package web

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

const token = "0123456789:abcdef"

func writeFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// statusWithoutToken requests a page that has no token, with a Host header and through a socket of the user uid.
func statusWithoutToken(t *testing.T, host string, uid int) int {
	t.Helper()
	server := httptest.NewServer(&guard{next: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})})
	defer server.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Setfsuid(uid); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err := errors.Join(err, unix.Setfsuid(os.Geteuid())); err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", host)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode
}

func TestOtherUserNeedsToken(t *testing.T) {
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root")
	}
	if got := statusWithoutToken(t, "localhost", 54321); got != http.StatusForbidden {
		t.Errorf("got the status %d", got)
	}
}

func TestHostCheck(t *testing.T) {
	for host, want := range map[string]int{
		"localhost": 200, "LOCALHOST:1": 200, "127.0.0.1:9743": 200, "[::1]:9743": 200, "[::1]": 200,
		"": 403, "site.example:9743": 403, "localhost.example": 403, "127.0.0.1.example": 403, "0.0.0.0:9743": 403,
	} {
		if got := statusWithoutToken(t, host, os.Geteuid()); got != want {
			t.Errorf("Host %q: got %d, want %d", host, got, want)
		}
	}
}

func TestRefusesToStart(t *testing.T) {
	dir := t.TempDir()
	refused := func(addr string, c conf.Web, want string) {
		t.Helper()
		l, err := listen(addr, c, slog.New(slog.DiscardHandler))
		if err == nil {
			l.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s with %+v: got %v, want %q", addr, c, err, want)
		}
	}
	refused(":0", conf.Web{}, "set web.token_file")
	refused(":0", conf.Web{TokenFile: writeFile(t, dir, "good", token)}, "web.tls_cert")
	refused(loopback.Any(), conf.Web{TokenFile: dir + "/none"}, "no such file")
	refused(loopback.Any(), conf.Web{TLSCert: dir, TLSKey: dir}, "web.tls_cert")
	for _, bad := range []string{"", "secret\n", token + "\nsecret", strings.Repeat("secret", 1000)} {
		refused(loopback.Any(), conf.Web{TokenFile: writeFile(t, dir, "token", bad)}, "one line")
	}
}

func TestTokenAndTLS(t *testing.T) {
	dir, addr, ca := t.TempDir(), loopback.Addr(t), testcert.NewCA(t)
	host, _, _ := net.SplitHostPort(addr)
	cert := ca.Issue(t, host)
	var logged bytes.Buffer
	s, err := Listen(addr, conf.Web{
		TokenFile: writeFile(t, dir, "token", "\ufeff"+token+"\r\n"),
		TLSCert:   writeFile(t, dir, "cert", string(cert.CertPEM)), TLSKey: writeFile(t, dir, "key", string(cert.KeyPEM)),
	}, new(fakeSource).endpoints(), history.NewSpace(), slog.New(slog.NewTextHandler(&logged, nil)))
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: ca.Config(nil)}}
	check := func(method, path, secret string, want int) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "https://"+addr+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(secret, "Bearer ") {
			r.Header.Set("Authorization", secret)
		} else if secret != "" {
			r.SetBasicAuth("anyone", secret)
		}
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		policy := contentPolicy
		if strings.HasSuffix(path, ".svg") {
			policy = drawingPolicy
		}
		if resp.StatusCode != want || resp.Header.Get("Content-Security-Policy") != policy {
			t.Errorf("%s %s with %q: got %s, %v; want %d and the policy", method, path, secret, resp.Status, resp.Header, want)
		}
	}
	check("GET", "/", "", 401)
	check("GET", "/", token+"x", 401)
	check("GET", "/", token, 200)
	check("GET", "/assets/style.css", "Bearer "+token, 200)
	check("GET", "/docs/recovery.md", "", 401)
	check("GET", "/docs/recovery.md", token, 200)
	check("GET", "/docs/", token, 200)
	check("GET", "/docs/dev/architecture.svg", token, 200)
	check("GET", "/docs/docs.go", token, 404)
	check("GET", "/conf/ansible/hawser.yaml", "", 401)
	check("GET", "/conf/ansible/hawser.yaml", token, 200)
	check("GET", "/conf/conf.go", token, 404)
	check("POST", "/", token, 405)
	check("GET", "/v1/status", token, 404)
	writeFile(t, dir, "token", "")
	check("GET", "/", "", 503)
	check("GET", "/", token, 503)
	writeFile(t, dir, "token", token+"2")
	check("GET", "/", token, 401)
	check("GET", "/", token+"2", 200)
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if log := logged.String(); strings.Contains(log, token) || strings.Count(log, "refusing") != 1 {
		t.Errorf("want one error and no token in the log:\n%s", log)
	}
}
