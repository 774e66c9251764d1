package api

import (
	"encoding/base64"
	"encoding/json"
	"unicode/utf8"

	"github.com/hawserfs/hawser/internal/bytename"
)

// exactPath extends every JSON object that has a "path" in a volume. If the path
// is not UTF-8, "path_base64" holds its bytes and "path" is only for display.
// In a request, "path_base64" overrides "path".
type exactPath struct {
	PathBytes base64Text `json:"path_base64,omitempty"`
}

// A base64Text has the JSON form of a []byte, but keeps its message comparable.
type base64Text string

// MarshalText implements encoding.TextMarshaler.
func (t base64Text) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, []byte(t)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *base64Text) UnmarshalText(text []byte) error {
	raw, err := base64.StdEncoding.AppendDecode(nil, text)
	*t = base64Text(raw)
	return err
}

// save moves a path that is not UTF-8 into p and leaves its escaped form.
func (p *exactPath) save(path *string) {
	if !utf8.ValidString(*path) {
		p.PathBytes, *path = base64Text(*path), bytename.Escape(*path)
	}
}

// restore undoes save.
func (p *exactPath) restore(path *string) {
	if len(p.PathBytes) > 0 {
		*path = string(p.PathBytes)
	}
}

// An extended is a message together with its exactPath.
type extended interface {
	save(path *string)
	restore(path *string)
}

// A pathMessage is a message with a path in a volume.
type pathMessage interface {
	// extend returns the JSON form, which aliases the message, and the path field.
	extend() (extended, *string)
}

func marshalPath(m pathMessage) ([]byte, error) {
	x, path := m.extend()
	x.save(path)
	return json.Marshal(x)
}

// decode is d.Decode(v), and restores the path of a pathMessage. UnmarshalJSON
// methods would lose d's check for unknown fields in requests.
func decode(d *json.Decoder, v any) error {
	m, ok := v.(pathMessage)
	if !ok {
		return d.Decode(v)
	}
	x, path := m.extend()
	err := d.Decode(x)
	x.restore(path)
	return err
}

func (c *Class) extend() (extended, *string) {
	type fields Class
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(c)}, &c.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (c Class) MarshalJSON() ([]byte, error) { return marshalPath(&c) }

func (r *ConversionRequest) extend() (extended, *string) {
	type fields ConversionRequest
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(r)}, &r.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (r ConversionRequest) MarshalJSON() ([]byte, error) { return marshalPath(&r) }

func (r *SnapshotRequest) extend() (extended, *string) {
	type fields SnapshotRequest
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(r)}, &r.Volume
}

// MarshalJSON adds "path_base64" if the volume is named by a junction whose path is not UTF-8.
func (r SnapshotRequest) MarshalJSON() ([]byte, error) { return marshalPath(&r) }

func (r *ScheduleRequest) extend() (extended, *string) {
	type fields ScheduleRequest
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(r)}, &r.Volume
}

// MarshalJSON adds "path_base64" if the volume is named by a junction whose path is not UTF-8.
func (r ScheduleRequest) MarshalJSON() ([]byte, error) { return marshalPath(&r) }
