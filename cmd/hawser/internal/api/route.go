package api

import (
	"encoding"
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// A Route is one field of Endpoints, with its tag parsed.
type Route struct {
	Name   string
	Method string
	Path   string
	Type   reflect.Type // of the function

	local, readOnly, startup bool
	unaudited                bool
	query                    []string
	defaults                 url.Values
	eventKey                 string
	access                   access
	rule                     rule
	ruleErr                  error // of a missing or invalid "on" tag; a test checks that there is none

	params []reflect.Type // those between the context and a stream's callback
	event  reflect.Type   // nil unless the response is a stream
	result reflect.Type   // nil if the function returns only an error
}

// Routes lists the calls, in the order of the fields of Endpoints.
var Routes = parseRoutes(reflect.TypeFor[Endpoints]())

// parseRoutes panics if a call has no valid role, so that a program with such a table cannot start.
func parseRoutes(table reflect.Type) (routes []*Route) {
	for f := range table.Fields() {
		words := strings.Fields(f.Tag.Get("route"))
		r := &Route{
			Name: f.Name, Method: words[0], Path: words[1], Type: f.Type,
			local: slices.Contains(words, "local"), readOnly: words[0] == "GET" || slices.Contains(words, "readonly"),
			startup: slices.Contains(words, "startup"), query: strings.Fields(f.Tag.Get("query")), eventKey: f.Tag.Get("events"),
			params: slices.Collect(f.Type.Ins())[1:], unaudited: slices.Contains(words, "unaudited"),
		}
		r.defaults, _ = url.ParseQuery(f.Tag.Get("defaults")) // a test checks the values
		if n := len(r.params); n > 0 && r.params[n-1].Kind() == reflect.Func {
			r.params, r.event = r.params[:n-1], r.params[n-1].In(0)
		}
		if f.Type.NumOut() == 2 {
			r.result = f.Type.Out(0)
		}
		r.rule, r.ruleErr = r.parseRule(f.Tag.Get("on"))
		var err error
		r.access, err = r.parseAccess(f.Tag.Get("role"))
		if err != nil {
			panic(fmt.Sprintf("api: endpoint %s: %v", r.Name, err))
		}
		routes = append(routes, r)
	}
	return routes
}

// anyRoute reports whether a route with this path satisfies match.
func anyRoute(path string, match func(*Route) bool) bool {
	return slices.ContainsFunc(Routes, func(r *Route) bool { return r.Path == path && match(r) })
}

// Local reports whether the call concerns only the node that receives it, or group 0.
func (r *Route) Local() bool { return r.local }

func (r *Route) in(e *Endpoints) reflect.Value { return reflect.ValueOf(e).Elem().FieldByName(r.Name) }

func (r *Route) hasBody() bool { return len(r.params) > 0 && len(r.query) == 0 }

// Bind sets each function that is still nil to the method of the same name in one of the
// services. It returns the names that remain unset, which a server does not route.
// It panics if a method has the wrong type.
func (e *Endpoints) Bind(services ...any) (unset []string) {
	for _, r := range Routes {
		field := r.in(e)
		for _, service := range services {
			switch method := reflect.ValueOf(service).MethodByName(r.Name); {
			case !field.IsNil() || !method.IsValid():
			case method.Type() != r.Type:
				panic(fmt.Sprintf("api: %T.%s has type %v, but the endpoint has %v", service, r.Name, method.Type(), r.Type))
			default:
				field.Set(method)
			}
		}
		if field.IsNil() {
			unset = append(unset, r.Name)
		}
	}
	return unset
}

// queryValues yields the name of each query parameter and its place among args.
func (r *Route) queryValues(args []reflect.Value) func(yield func(string, reflect.Value) bool) {
	return func(yield func(string, reflect.Value) bool) {
		for i, entry := range r.query {
			name, field, isField := strings.Cut(entry, "=")
			v := args[min(i, len(args)-1)]
			if isField {
				v = v.FieldByName(field)
			}
			if !yield(name, v) {
				return
			}
		}
	}
}

// encodeQuery formats strings, paths and times as text, lists as repeated parameters, and all
// other values as JSON.
func (r *Route) encodeQuery(args []reflect.Value) (string, error) {
	q := url.Values{}
	for name, v := range r.queryValues(args) {
		text, isText := v.Interface().(encoding.TextMarshaler)
		var encoded []byte
		var err error
		switch {
		case v.Kind() == reflect.Slice:
			for i := range v.Len() {
				q.Add(name, v.Index(i).String())
			}
			continue
		case holdsPath(v.Type()):
			encoded = []byte(pathIn(v))
		case isText:
			encoded, err = text.MarshalText()
		default:
			encoded, err = json.Marshal(v.Interface())
		}
		if err != nil {
			return "", err
		}
		q.Set(name, string(encoded))
	}
	return q.Encode(), nil
}

// decodeQuery is the inverse of encodeQuery. An empty parameter counts as omitted.
func (r *Route) decodeQuery(q url.Values, args []reflect.Value) error {
	for name, v := range r.queryValues(args) {
		values := q[name]
		if q.Get(name) == "" && v.Kind() != reflect.Slice {
			values = r.defaults[name]
		}
		text, isText := v.Addr().Interface().(encoding.TextUnmarshaler)
		var err error
		switch {
		case len(values) == 0:
		case v.Kind() == reflect.Slice:
			for _, s := range values {
				v.Set(reflect.Append(v, reflect.ValueOf(s).Convert(v.Type().Elem())))
			}
		case holdsPath(v.Type()):
			setPath(v, values[0])
		case isText:
			err = text.UnmarshalText([]byte(values[0]))
		default:
			err = json.Unmarshal([]byte(values[0]), v.Addr().Interface())
		}
		if err != nil {
			return cluster.EINVAL.Errorf("malformed parameter %s: %w", name, err)
		}
	}
	return nil
}
