package api

import (
	"cmp"
	"encoding/base64"
	"unicode/utf8"

	"github.com/hawserfs/hawser/internal/bytename"
)

// A FilePath carries a path in any encoding through JSON. Every message embeds one for its path.
// Make it with NewFilePath and read it with Exact, because Path is only for display.
type FilePath struct {
	Path string `json:"path"`
	exactPath
}

// NewFilePath wraps a path.
func NewFilePath(path string) FilePath {
	if utf8.ValidString(path) {
		return FilePath{Path: path}
	}
	return FilePath{Path: bytename.Escape(path), PathBytes: base64Text(path)}
}

// Exact returns the path's original bytes.
func (p FilePath) Exact() string { return cmp.Or(string(p.PathBytes), p.Path) }

// A VolumePath is a FilePath under the key "volume". It holds a volume's name, or the path of its junction.
type VolumePath struct {
	Volume string `json:"volume"`
	exactPath
}

// NewVolumePath wraps a name or path.
func NewVolumePath(name string) VolumePath {
	p := NewFilePath(name)
	return VolumePath{p.Path, p.exactPath}
}

// Exact returns the original bytes of the name or path.
func (p VolumePath) Exact() string { return cmp.Or(string(p.PathBytes), p.Volume) }

// exactPath holds the bytes of a path that is not UTF-8. In a request, they override the displayed path.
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
