package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
)

const (
	// maxGatewayConns keeps remote callers from using up the node's file descriptors.
	maxGatewayConns = 1024
	// gatewayReadTimeout bounds how long a client may take to send a request's body.
	gatewayReadTimeout = 30 * time.Second
)

// A Grant is what the cluster knows about the holder of a token.
type Grant struct {
	Token APIToken
	// Unconfirmed is set if the node could not reach the leader of group 0, and so does not
	// know whether the token has been revoked.
	Unconfirmed bool
	// Resolve returns the path that the server would use for a path, which differs behind a junction.
	Resolve func(name string) string
}

// GatewayConfig configures the remote admin API.
type GatewayConfig struct {
	TLS    *tls.Config
	Socket string // the node's admin socket
	// Authenticate looks up a token by its secret. It fails with EACCES if there is no such token.
	Authenticate func(ctx context.Context, secret string) (Grant, error)
	Audit        *audit.Log
	Logger       *slog.Logger
}

// A gateway authenticates and authorizes remote requests, and then sends them to the admin
// socket, where they are audited and routed like local ones. It forwards only the routes of
// Endpoints, and of the client's headers only partialHeader.
type gateway struct {
	GatewayConfig
	// scans has an element while a token of RoleReadOnly runs a scan. The other scans of that
	// role wait, and each of them holds only its request.
	scans chan struct{}
}

// ServeGateway serves the admin API over TLS on ln, to the holders of API tokens.
func ServeGateway(ln net.Listener, c GatewayConfig) *Server {
	g := &gateway{GatewayConfig: c, scans: make(chan struct{}, 1)}
	return serveOn(tls.NewListener(netutil.LimitListener(ln, maxGatewayConns), c.TLS), g, c.Logger)
}

func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(gatewayReadTimeout)) // it fails only on a closed connection
	secret, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	grant, err := g.Authenticate(r.Context(), secret)
	if err != nil {
		g.reject(w, r, err)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	if err != nil {
		answer(w, nil, cluster.EINVAL.Errorf("malformed request: %w", err))
		return
	}
	_ = control.SetReadDeadline(time.Time{})
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	i := slices.IndexFunc(Routes, func(x *Route) bool { return x.Method == r.Method && x.Path == r.URL.Path })
	if i < 0 {
		http.NotFound(w, r)
		return
	}
	g.authorize(w, r, Routes[i], body, grant)
}

// reject answers a request whose token is not known to be valid. It does not write to the
// audit log, which anyone could otherwise fill.
func (g *gateway) reject(w http.ResponseWriter, r *http.Request, err error) {
	w.Header().Set("Connection", "close")
	if !errors.Is(err, cluster.EACCES) {
		answer(w, nil, err)
		return
	}
	g.Logger.Debug("refused a remote admin request", "client", r.RemoteAddr, "err", err)
	w.Header().Set("WWW-Authenticate", "Bearer")
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusUnauthorized)
	_ = json.NewEncoder(w).Encode(failureOf(err)) // it fails only if the client has gone
}

// authorize forwards a request if its token allows it.
func (g *gateway) authorize(w http.ResponseWriter, r *http.Request, route *Route, body []byte, grant Grant) {
	token := grant.Token
	caller := audit.Self()
	caller.Token, caller.Address, caller.Command = token.Name, r.RemoteAddr, commandOf(r)
	refuse := func(format string, args ...any) error {
		err := cluster.EACCES.Errorf("the token %s %s", token.Name, fmt.Sprintf(format, args...))
		if route.readOnly {
			return err
		}
		return g.Audit.Record(caller, r.Method+" "+r.URL.RequestURI(), body, func() error { return err })
	}
	socket := headerTransport{socketTransport(g.Socket), func(h http.Header) error {
		h.Set(tokenNameHeader, token.Name)
		h.Set(clientAddressHeader, r.RemoteAddr)
		h.Set(commandHeader, caller.Command)
		if token.Role == RoleTree {
			h.Set(noJunctionsHeader, "1")
		}
		return nil
	}}
	paths := pathScope{roots: token.Paths, resolve: grant.Resolve, refuse: refuse}
	switch {
	case !route.access.admin:
		answer(w, nil, refuse("may not make this call, and no token may: run the command on a node"))
	case !token.Role.allows(route):
		answer(w, nil, refuse("has the role %s, which may not call %s %s", token.Role, route.Method, route.Path))
	case grant.Unconfirmed && !route.access.unconfirmed:
		answer(w, nil, cluster.EAGAIN.Errorf("this node cannot verify tokens, because it cannot reach the leader of group 0: see `hawser health`, or use another node"))
	case token.Role == RoleCSI:
		scope := &claimScope{paths}
		scope.server = newClient(g.Socket, socket).Intercept(scope.confine)
		route.serve(scope.handler(route), w, r)
	case token.Role == RoleTree:
		scope := &treeScope{paths}
		scope.server = newClient(g.Socket, socket).Intercept(scope.confine)
		route.serve(scope.handler(route), w, r)
	default:
		endTurn, err := g.awaitTurn(r.Context(), token.Role, route)
		if err != nil {
			answer(w, nil, err)
			return
		}
		defer endTurn()
		proxy := httputil.ReverseProxy{
			Transport: socket, FlushInterval: -1, ErrorLog: slog.NewLogLogger(g.Logger.Handler(), slog.LevelDebug),
			Rewrite: func(p *httputil.ProxyRequest) {
				p.Out.URL.Scheme, p.Out.URL.Host, p.Out.URL.RawPath, p.Out.Header = "http", "hawser", "", http.Header{partialHeader: r.Header[partialHeader]}
			},
			ModifyResponse: func(*http.Response) error {
				endTurn() // the scan is over, and a caller that reads slowly must not delay the next one
				return nil
			},
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				answer(w, nil, fmt.Errorf("the node lost the connection to its admin socket (%w): check whether the command took effect", err))
			},
		}
		proxy.ServeHTTP(w, r)
	}
}

// awaitTurn waits until a call may run. The caller then calls end at least once.
func (g *gateway) awaitTurn(ctx context.Context, role Role, route *Route) (end func(), _ error) {
	if role != RoleReadOnly || !route.access.scan {
		return func() {}, nil
	}
	select {
	case g.scans <- struct{}{}:
		return sync.OnceFunc(func() { <-g.scans }), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
