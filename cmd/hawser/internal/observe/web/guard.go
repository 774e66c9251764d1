package web

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/textfile"
	"github.com/hawserfs/hawser/internal/userdb"
)

// contentPolicy allows only the embedded files. Charts are data: images, which cannot run scripts.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// drawingPolicy lets a drawing of the manual that is opened by itself use its own style element.
const drawingPolicy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"

const minToken, maxToken = 16, 1024

// A guard admits requests and sets the security headers.
type guard struct {
	tokenFile string // empty: the server listens on loopback
	log       *slog.Logger
	next      http.Handler
	failing   atomic.Bool // the token file's failure has been logged
}

func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
	switch {
	case g.tokenFile == "" && !parse.IsLoopback(r.Host):
		// Any site can point its own name at 127.0.0.1 (DNS rebinding).
		http.Error(w, "Open this page as localhost or by its loopback address. To use another name, set web.token_file.", http.StatusForbidden)
	case g.tokenFile == "" && !isFromOwner(r):
		http.Error(w, "Only root and the server's user can open this page. To admit other users, set web.token_file.", http.StatusForbidden)
	case g.tokenFile == "" || g.authenticate(w, r):
		g.next.ServeHTTP(w, r)
	}
}

// isFromOwner reports whether root or the server's user has opened the connection of r.
func isFromOwner(r *http.Request) bool {
	server, isTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	client, err := netip.ParseAddrPort(r.RemoteAddr)
	if !isTCP || err != nil {
		return false
	}
	uid, found := userdb.SocketOwner(net.TCPAddrFromAddrPort(client), server)
	return found && (uid == 0 || uid == uint64(os.Geteuid()))
}

// authenticate reports whether r has the token, and otherwise responds. It uses no cookie,
// which browsers would also send to the host's other ports.
func (g *guard) authenticate(w http.ResponseWriter, r *http.Request) bool {
	token, err := readToken(g.tokenFile)
	if logged := g.failing.Swap(err != nil); err != nil {
		if !logged {
			g.log.Error("the web page is refusing all requests", "err", err)
		}
		http.Error(w, "The server cannot load web.token_file: see its log.", http.StatusServiceUnavailable)
		return false
	}
	given, isBearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !isBearer {
		_, given, _ = r.BasicAuth()
	}
	got, want := sha256.Sum256([]byte(given)), sha256.Sum256([]byte(token))
	if subtle.ConstantTimeCompare(got[:], want[:]) == 1 {
		return true
	}
	w.Header().Set("WWW-Authenticate", `Basic realm="Hawser"`)
	http.Error(w, "Sign in with any user name, and the token from web.token_file as the password.", http.StatusUnauthorized)
	return false
}

// readToken loads a token file. Its errors never include the contents.
func readToken(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("failed to load web.token_file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 4*maxToken))
	if err != nil {
		return "", fmt.Errorf("failed to load web.token_file: %w", err)
	}
	token := strings.TrimSpace(textfile.Decode(text))
	if len(token) < minToken || len(token) > maxToken || strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", fmt.Errorf("web.token_file %s must hold one line of %d to %d ASCII characters: create it with `head -c 24 /dev/urandom | base64`", path, minToken, maxToken)
	}
	return token, nil
}

// CheckTokenFile returns an error unless a file can serve as web.token_file.
func CheckTokenFile(path string) error {
	_, err := readToken(path)
	return err
}
