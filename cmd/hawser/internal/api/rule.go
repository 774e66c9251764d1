package api

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// A scope says where a call runs if it names no volume.
type scope int

const (
	anyPool    scope = iota // on one node that replicates some pool's volumes
	everyPool               // on one node of each pool, and the results are merged
	searchPool              // on one node of each pool, until one succeeds
)

// A rule is the parsed "on" tag of a route. See Endpoints.
type rule struct {
	places  []place
	scope   scope
	partial bool // the result is useful without a pool that does not answer
}

// A place is an argument, or a field of one, that names a path, a volume or a pool.
type place struct {
	arg   int
	field []int // empty for the argument itself

	volume, pool  bool
	parent, typed bool
	covered       bool
}

var (
	filePathType   = reflect.TypeFor[FilePath]()
	volumePathType = reflect.TypeFor[VolumePath]()
)

// holdsPath reports whether pathIn and setPath accept a value of type t.
func holdsPath(t reflect.Type) bool {
	return t.Kind() == reflect.String || t == filePathType || t == reflect.PointerTo(filePathType) || t == volumePathType
}

// parseRule parses the "on" tag of r, whose other fields are set.
func (r *Route) parseRule(tag string) (x rule, _ error) {
	if r.local != (tag == "") {
		return x, fmt.Errorf(`%s needs either the option "local" or an "on" tag`, r.Name)
	}
	for word := range strings.FieldsSeq(tag) {
		switch word {
		case "any":
		case "pools":
			x.scope = everyPool
		case "search":
			x.scope = searchPool
		case "partial":
			x.partial = true
		default:
			p, err := r.parsePlace(word)
			if err != nil {
				return x, err
			}
			x.places = append(x.places, p)
		}
	}
	switch {
	case x.partial && (x.scope != everyPool || !r.readOnly || r.event != nil):
		return x, fmt.Errorf("%s cannot be partial: only a list of all pools can", r.Name)
	case x.scope == everyPool && !mergeable(r.result):
		return x, fmt.Errorf("%s runs on every pool, so %v needs a Merge method", r.Name, r.result)
	}
	return x, nil
}

func (r *Route) parsePlace(word string) (p place, _ error) {
	prefixes := strings.Split(word, ":")
	prefixes, name := prefixes[:len(prefixes)-1], prefixes[len(prefixes)-1]
	flags := map[string]*bool{"volume": &p.volume, "pool": &p.pool, "parent": &p.parent, "typed": &p.typed, "covered": &p.covered}
	for _, prefix := range prefixes {
		if flags[prefix] == nil {
			return p, fmt.Errorf("%s has the unknown prefix %q", r.Name, prefix)
		}
		*flags[prefix] = true
	}
	if len(r.params) == 0 {
		return p, fmt.Errorf("%s has no parameter %s", r.Name, name)
	}
	p.arg = len(r.params) - 1
	if i := slices.IndexFunc(r.query, func(entry string) bool { return strings.HasPrefix(entry+"=", name+"=") }); i >= 0 {
		_, name, _ = strings.Cut(r.query[i], "=")
		p.arg = min(i, p.arg)
	}
	t := r.params[p.arg]
	for part := range strings.FieldsFuncSeq(name, func(c rune) bool { return c == '.' }) {
		var f reflect.StructField
		if t.Kind() == reflect.Struct {
			f, _ = t.FieldByName(part)
		}
		if f.Type == nil {
			return p, fmt.Errorf("%s has no parameter or field %s", r.Name, name)
		}
		p.field, t = append(p.field, f.Index...), f.Type
	}
	// The text field of a FilePath or VolumePath does not have the bytes of a path that is not UTF-8.
	if n := len(p.field) - 1; n >= 0 {
		owner := r.params[p.arg]
		if n > 0 {
			owner = owner.FieldByIndex(p.field[:n]).Type
		}
		if holdsPath(owner) {
			p.field, t = p.field[:n], owner
		}
	}
	if !holdsPath(t) {
		return p, fmt.Errorf("%s: %s is a %v, not a string or a FilePath", r.Name, word, t)
	}
	return p, nil
}

func (p place) in(args []reflect.Value) reflect.Value {
	if len(p.field) == 0 {
		return args[p.arg]
	}
	return args[p.arg].FieldByIndex(p.field)
}

// pathIn returns the text of a string, FilePath, *FilePath or VolumePath.
func pathIn(v reflect.Value) string {
	switch p := v.Interface().(type) {
	case FilePath:
		return p.Exact()
	case VolumePath:
		return p.Exact()
	case *FilePath:
		if p == nil {
			return ""
		}
		return p.Exact()
	}
	return v.String()
}

// setPath is the inverse of pathIn. It does not write through a pointer, which the caller may still use.
func setPath(v reflect.Value, name string) {
	switch p := NewFilePath(name); {
	case v.Kind() == reflect.String:
		v.SetString(name)
	case v.Type() == volumePathType:
		v.Set(reflect.ValueOf(NewVolumePath(name)))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.ValueOf(&p))
	default:
		v.Set(reflect.ValueOf(p))
	}
}

// mergeable reports whether merge can combine the results of a function. t is nil if it has none.
func mergeable(t reflect.Type) bool {
	if t == nil || t.Kind() == reflect.Slice {
		return true
	}
	m, ok := reflect.PointerTo(t).MethodByName("Merge")
	return ok && m.Type.NumIn() == 2 && m.Type.In(1) == t
}

// merge adds the result of another pool to sum, which must be addressable.
func merge(sum, other reflect.Value) {
	if sum.Kind() == reflect.Slice {
		sum.Set(reflect.AppendSlice(sum, other))
	} else {
		sum.Addr().MethodByName("Merge").Call([]reflect.Value{other})
	}
}
