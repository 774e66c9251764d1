// Package web serves the read-only status page. The server renders the whole page from
// the admin API; a small script reloads it in place. It also serves the manual.
package web

import (
	"crypto/tls"
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/tlsfiles"
)

//go:embed assets
var assets embed.FS

// maxConnections limits the requests in flight. Further ones wait in the listen backlog.
const maxConnections = 256

// A Server serves the page.
type Server struct {
	http *http.Server
	page *Page
	done chan struct{}
}

// Listen serves the page on addr. Without a token and TLS, addr must be a loopback address.
func Listen(addr string, c conf.Web, source *api.Endpoints, space *history.Space, log *slog.Logger) (*Server, error) {
	l, err := listen(addr, c, log)
	if err != nil {
		return nil, fmt.Errorf("listen.web %s: %w", addr, err)
	}
	s := &Server{page: NewPage(source, space), done: make(chan struct{})}
	s.page.queries.Go(s.page.recordSpace)
	s.http = &http.Server{
		Handler:     &guard{tokenFile: c.TokenFile, log: log, next: routes(s.page)},
		ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, MaxHeaderBytes: 32 << 10,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	s.http.SetKeepAlivesEnabled(false) // open tabs would use up maxConnections
	go func() {
		defer close(s.done)
		if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			log.Error("web server failed", "err", err)
		}
	}()
	return s, nil
}

func routes(page http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", page)
	mux.Handle("GET /assets/{name}", http.FileServerFS(assets))
	mux.HandleFunc("GET /docs/{name...}", serveManual)
	mux.HandleFunc("GET /conf/{name...}", serveExample)
	return mux
}

// listen checks the credentials, then opens the port.
func listen(addr string, c conf.Web, log *slog.Logger) (net.Listener, error) {
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, err
	}
	if protected := c.TokenFile != "" && c.TLSCert != ""; !protected && !tcp.IP.IsLoopback() {
		return nil, errors.New("not a loopback address: set web.token_file, web.tls_cert and web.tls_key")
	}
	if c.TokenFile != "" {
		if _, err := readToken(c.TokenFile); err != nil {
			return nil, err
		}
	}
	secure, err := tlsfiles.OpenSection("web", tlsfiles.Paths{Cert: c.TLSCert, Key: c.TLSKey}, log)
	if err != nil {
		return nil, err
	}
	port, err := net.ListenTCP("tcp", tcp)
	if err != nil {
		return nil, fmt.Errorf("%w: it must be an address of this machine that no other program listens on", err)
	}
	l := netutil.LimitListener(descriptors.Listener(port), maxConnections)
	if secure != nil {
		return tls.NewListener(l, secure), nil
	}
	return l, nil
}

// Close stops the server and its queries.
func (s *Server) Close() error {
	err := s.http.Close()
	<-s.done
	s.page.Close()
	return err
}
