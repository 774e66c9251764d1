package conf

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/internal/parse"
)

// A Field is one setting.
type Field struct {
	Path    string // dotted, such as nfs.lease
	Desc    string
	Default string
	Allowed string // the range or choices in words; empty if any value is allowed
	section bool
	value   reflect.Value
	tag     reflect.StructTag
}

// Env returns the name of the environment variable that overrides the field.
func (f *Field) Env() string {
	return "HAWSER_" + strings.ToUpper(strings.ReplaceAll(f.Path, ".", "_"))
}

// fields returns the sections and settings of c, each section before its settings.
func fields(c *Config) []*Field {
	var out []*Field
	var walk func(v reflect.Value, prefix string)
	walk = func(v reflect.Value, prefix string) {
		for i := range v.NumField() {
			t := v.Type().Field(i)
			if t.Tag.Get("conf") == "-" {
				continue // derived, not a setting
			}
			f := &Field{Path: prefix + t.Tag.Get("conf"), Desc: t.Tag.Get("desc"), value: v.Field(i), tag: t.Tag}
			out = append(out, f)
			if t.Type.Kind() == reflect.Struct {
				f.section = true
				walk(v.Field(i), f.Path+".")
				continue
			}
			f.Default = f.text()
			f.Allowed = f.allowed()
		}
	}
	walk(reflect.ValueOf(c).Elem(), "")
	return out
}

// text formats the field's value as YAML.
func (f *Field) text() string {
	switch v := f.value.Interface().(type) {
	case []string:
		quoted := make([]string, len(v))
		for i, s := range v {
			quoted[i] = yamlString(s)
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	case string:
		return yamlString(v)
	case time.Duration:
		return parse.FormatDuration(v)
	default:
		return fmt.Sprint(v)
	}
}

// yamlString quotes s where YAML would read it as something else.
func yamlString(s string) string {
	plain := s != "" && strings.IndexFunc(s, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("/._-", r))
	}) < 0
	if _, err := strconv.ParseFloat(s, 64); err == nil || !plain || s[0] <= '9' && s[0] != '/' {
		return strconv.Quote(s)
	}
	switch strings.ToLower(s) {
	case "true", "false", "yes", "no", "on", "off", "null":
		return strconv.Quote(s)
	}
	return s
}

func (f *Field) allowed() string {
	if one := f.tag.Get("oneof"); one != "" {
		return strings.ReplaceAll(one, ",", ", ")
	}
	if lo := f.tag.Get("min"); lo != "" {
		if f.zeroIsAuto() {
			lo = "0, or " + lo
		}
		return lo + " to " + f.tag.Get("max")
	}
	return ""
}

// zeroIsAuto reports whether the field may be 0 despite its range, which leaves the value to Hawser.
func (f *Field) zeroIsAuto() bool { return f.tag.Get("auto") == "true" }

// checkRange returns an error if the field's value is not allowed.
func (f *Field) checkRange() error {
	if one := f.tag.Get("oneof"); one != "" {
		values, ok := f.value.Interface().([]string)
		if !ok {
			values = []string{f.value.String()}
		}
		for _, v := range values {
			if !slices.Contains(strings.Split(one, ","), v) {
				return fmt.Errorf("%s is %q: must be one of %s", f.Path, v, f.Allowed)
			}
		}
	}
	if f.tag.Get("min") == "" || f.zeroIsAuto() && f.value.IsZero() {
		return nil
	}
	n := number(f.value.Interface())
	if n < bound(f, "min") || n > bound(f, "max") {
		return fmt.Errorf("%s is %s: must be %s", f.Path, f.text(), f.Allowed)
	}
	return nil
}

// number converts a numeric field's value for comparison.
func number(v any) float64 {
	r := reflect.ValueOf(v)
	if r.CanInt() {
		return float64(r.Int())
	}
	return float64(r.Uint())
}

// bound parses a min or max tag in the field's own unit. It panics on a malformed tag, which a
// test rules out.
func bound(f *Field, tag string) float64 {
	v, err := f.parse(f.tag.Get(tag))
	if err != nil {
		panic(err)
	}
	return number(v)
}

func (f *Field) isList() bool { return f.value.Kind() == reflect.Slice }

func (f *Field) invalid(text string, cause error) error {
	return fmt.Errorf("%s is %.200q: %w", f.Path, text, cause)
}

// parse reads text as the value of a numeric or boolean field.
func (f *Field) parse(text string) (any, error) {
	switch f.value.Interface().(type) {
	case bool:
		return parse.Bool(text)
	case int:
		n, err := parse.Int(text)
		if int64(int(n)) != n {
			err = fmt.Errorf("must be %s", f.Allowed)
		}
		return int(n), err
	case uint64:
		n, err := parse.Int(text)
		if n < 0 {
			err = fmt.Errorf("must be %s", f.Allowed)
		}
		return uint64(n), err
	case Size:
		read := parse.Size
		if f.tag.Get("kind") == "rate" {
			read = parse.Rate
		}
		n, err := read(text)
		return Size(n), err
	case Percent:
		n, err := parse.Percent(text)
		return Percent(n), err
	case time.Duration:
		return parse.Duration(text)
	}
	panic("conf: no parser for the type of " + f.Path)
}

// choice returns the allowed value that text stands for, or text if there is none.
func (f *Field) choice(text string) string {
	for c := range strings.SplitSeq(f.tag.Get("oneof"), ",") {
		if strings.EqualFold(text, c) || c == "off" && isOff(text) || c == "warn" && strings.EqualFold(text, "warning") {
			return c
		}
	}
	return text
}

func isOff(text string) bool {
	on, err := parse.Bool(text)
	return err == nil && !on || strings.EqualFold(text, "none")
}
