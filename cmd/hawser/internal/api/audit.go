package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
)

// An Option wraps the handler of all routes.
type Option func(http.Handler) http.Handler

// maxAuditedBody limits how much of a request is buffered for the audit log, in bytes.
const maxAuditedBody = 16 << 20

// The gateway names the remote caller in these headers. Any user of the admin socket could
// send them, so the audit log records that user's process too.
const (
	tokenNameHeader     = "Hawser-Token-Name"
	clientAddressHeader = "Hawser-Client-Address"
)

// commandHeader carries Client.Command.
const commandHeader = "Hawser-Command"

// commandWords is the form of a command in the audit log. It keeps out arguments, which may be secrets.
var commandWords = regexp.MustCompile(`^[a-z][a-z -]{0,63}$`)

// commandOf returns the command that a request names, or "".
func commandOf(r *http.Request) string { return commandWords.FindString(r.Header.Get(commandHeader)) }

// WithAudit records every request that may change something, unless its route is unaudited.
// Of the response, only the error is recorded.
func WithAudit(log *audit.Log) Option {
	log.NameActions(ActionName)
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			omitted := func(x *Route) bool { return x.Method == r.Method && (x.readOnly || x.unaudited) }
			if r.Method == http.MethodGet || anyRoute(r.URL.Path, omitted) {
				next.ServeHTTP(w, r)
				return
			}
			var caller *audit.Caller
			_ = json.Unmarshal([]byte(r.RemoteAddr), &caller) // see callerAddr
			if caller != nil {
				caller.Token, caller.Address = r.Header.Get(tokenNameHeader), r.Header.Get(clientAddressHeader)
				caller.Command = commandOf(r)
			}
			body, readErr := io.ReadAll(http.MaxBytesReader(w, r.Body, maxAuditedBody))
			r = r.Clone(r.Context())
			r.Body = io.NopCloser(bytes.NewReader(body))
			// The response has carried any error.
			_ = log.Record(caller, r.Method+" "+r.URL.RequestURI(), body, func() error {
				if readErr != nil {
					answer(w, nil, cluster.EINVAL.Errorf("malformed request: %w", readErr))
					return readErr
				}
				out := &outcomeWriter{ResponseWriter: w}
				next.ServeHTTP(out, r)
				return out.err
			})
		})
	}
}

var capital = regexp.MustCompile(`\B[A-Z]`)

// ActionName turns "PUT /v1/quota" into "set quota".
func ActionName(action string) string {
	for _, r := range Routes {
		if r.Method+" "+r.Path == action {
			return strings.ToLower(capital.ReplaceAllString(strings.ReplaceAll(r.Name, "API", "Api"), " $0"))
		}
	}
	return action
}

// An outcomeWriter finds the error in a response: a failure status, or the "error" field
// of a streamed event. It relies on json.Encoder writing each value in one call.
type outcomeWriter struct {
	http.ResponseWriter
	err error
}

func (w *outcomeWriter) WriteHeader(status int) {
	if status >= http.StatusMultipleChoices {
		w.err = errors.New(http.StatusText(status))
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *outcomeWriter) Write(p []byte) (int, error) {
	var f failure
	if json.Unmarshal(p, &f) == nil && f.Error != "" {
		w.err = errors.New(f.Error)
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController flush.
func (w *outcomeWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// A callerListener gives each connection a callerAddr.
type callerListener struct{ *net.UnixListener }

func (l callerListener) Accept() (net.Conn, error) {
	c, err := l.AcceptUnix()
	if err != nil {
		return nil, err
	}
	return callerConn{c}, nil
}

type callerConn struct{ *net.UnixConn }

func (c callerConn) RemoteAddr() net.Addr {
	encoded, _ := json.Marshal(audit.Peer(c.UnixConn)) // numbers always encode
	return callerAddr(encoded)
}

// A callerAddr is an audit.Caller in JSON. It replaces the client's socket name,
// which the client chooses, in http.Request.RemoteAddr.
type callerAddr string

func (callerAddr) Network() string  { return "unix" }
func (a callerAddr) String() string { return string(a) }
