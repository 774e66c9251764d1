package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/pprof"
	"reflect"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/bytename"
)

// maxRequest bounds a request's body, in bytes. The largest export table must fit.
const maxRequest = 2 << 20

// A request with partialHeader stands for AllowPartial. Its response has one missingHeader for
// each pool that it omits.
const (
	partialHeader = "Hawser-Partial"
	missingHeader = "Hawser-Missing"
)

// profiles are the routes for `go tool pprof`, which are served only on the admin socket.
var profiles = map[string]http.HandlerFunc{
	"GET /debug/pprof/":        pprof.Index,
	"GET /debug/pprof/profile": pprof.Profile,
	"GET /debug/pprof/trace":   pprof.Trace,
}

func newHandler(e *Endpoints) http.Handler {
	mux := http.NewServeMux()
	for _, r := range Routes {
		if fn := r.in(e); !fn.IsNil() {
			mux.HandleFunc(r.Method+" "+r.Path, func(w http.ResponseWriter, req *http.Request) { r.serve(fn, w, req) })
		}
	}
	for pattern, h := range profiles {
		mux.HandleFunc(pattern, h)
	}
	return mux
}

// Refusing makes a server answer every request with the error that reason returns.
func Refusing(reason func() error) Option {
	return func(http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { answer(w, nil, reason()) })
	}
}

// serve decodes a request, calls fn and encodes its results.
func (r *Route) serve(fn reflect.Value, w http.ResponseWriter, req *http.Request) {
	args, err := r.readArgs(w, req)
	if err != nil {
		answer(w, nil, err)
		return
	}
	ctx := req.Context()
	if req.Header.Get(partialHeader) != "" {
		ctx = AllowPartial(ctx, func(reason string) { w.Header().Add(missingHeader, bytename.Printable(reason)) })
	}
	if req.Header.Get(noJunctionsHeader) != "" {
		ctx = context.WithValue(ctx, noJunctionsKey{}, true)
	}
	args = append([]reflect.Value{reflect.ValueOf(ctx)}, args...)
	if r.event == nil {
		result, err := r.results(fn.Call(args))
		answer(w, result, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out, flush := json.NewEncoder(w), http.NewResponseController(w)
	send := func(line any) {
		// A client that went away cancels the request's context, which ends the call.
		_ = out.Encode(line)
		_ = flush.Flush()
	}
	report := reflect.MakeFunc(r.Type.In(len(args)), func(in []reflect.Value) []reflect.Value {
		if event := escapeStrings(in[0]); r.eventKey == "" {
			send(event)
		} else {
			send(map[string]any{r.eventKey: event})
		}
		return nil
	})
	if result, err := r.results(fn.Call(append(args, report))); err != nil {
		send(failureOf(err))
	} else {
		send(map[string]any{"done": result})
	}
}

func (r *Route) readArgs(w http.ResponseWriter, req *http.Request) ([]reflect.Value, error) {
	args := make([]reflect.Value, len(r.params))
	for i, t := range r.params {
		args[i] = reflect.New(t).Elem()
	}
	if !r.hasBody() {
		return args, r.decodeQuery(req.URL.Query(), args)
	}
	d := json.NewDecoder(http.MaxBytesReader(w, req.Body, maxRequest))
	d.DisallowUnknownFields()
	if err := d.Decode(args[0].Addr().Interface()); err != nil {
		return nil, cluster.EINVAL.Errorf("malformed request: %w", err)
	}
	return args, nil
}

// results returns the body of the response, which is {} for a function without a result.
func (r *Route) results(out []reflect.Value) (any, error) {
	err, _ := out[len(out)-1].Interface().(error)
	if r.result == nil {
		return struct{}{}, err
	}
	return out[0].Interface(), err
}

// escapeStrings returns a copy of an event whose string fields are valid UTF-8. They can
// contain file names, whose invalid bytes JSON would replace.
func escapeStrings(event reflect.Value) any {
	escaped := reflect.New(event.Type()).Elem()
	escaped.Set(event)
	for _, f := range escaped.Fields() {
		if f.Kind() == reflect.String {
			f.SetString(bytename.Escape(f.String()))
		}
	}
	return escaped.Interface()
}

// A failure is the body of an error response, or the last line of a stream that failed.
type failure struct {
	Error string        `json:"error"`
	Errno cluster.Errno `json:"errno,omitempty"`
}

func failureOf(err error) failure {
	errno, _ := errors.AsType[cluster.Errno](err)
	return failure{bytename.Escape(err.Error()), errno}
}

// err returns an error that has the server's message and wraps its Errno.
func (f failure) err() error {
	if f.Errno == cluster.OK {
		return errors.New(f.Error)
	}
	return f.Errno.Errorf("%s", f.Error)
}

func (f failure) status() int {
	switch f.Errno {
	case cluster.ENOENT:
		return http.StatusNotFound
	case cluster.EACCES:
		return http.StatusForbidden
	case cluster.EEXIST:
		return http.StatusConflict
	case cluster.EINVAL, cluster.EBADNAME, cluster.ENAMETOOLONG, cluster.ENOTDIR:
		return http.StatusBadRequest
	case cluster.EAGAIN:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

func answer(w http.ResponseWriter, v any, err error) {
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		f := failureOf(err)
		w.WriteHeader(f.status())
		v = f
	}
	_ = json.NewEncoder(w).Encode(v) // it fails only if the client has gone
}
