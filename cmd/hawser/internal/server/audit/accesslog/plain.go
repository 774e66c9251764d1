package accesslog

import "strconv"

// marshalPlain is json.Marshal for the usual record, which has no time, is not a gap, and has only strings that
// need no escapes. It returns false for any other. A client waits for each record of a change, and package json
// would be a third of that work.
func (r *Record) marshalPlain() ([]byte, bool) {
	isGap := r.Lost != 0 || !r.Since.IsZero() || r.Error != ""
	if isGap || !r.Time.IsZero() || len(r.PathBytes) > 0 || len(r.FromBytes) > 0 || r.Node == "" || r.Op == "" {
		return nil, false
	}
	o := plainObject{encoded: make([]byte, 0, 192+len(r.Path)+len(r.From))}
	o.text("node", string(r.Node))
	o.text("client", r.Client)
	o.text("protocol", r.Protocol)
	if r.UID != nil {
		o.key("uid")
		o.encoded = strconv.AppendUint(o.encoded, uint64(*r.UID), 10)
	}
	o.text("principal", r.Principal)
	o.text("op", r.Op)
	o.text("result", string(r.Result))
	o.text("path", r.Path)
	o.text("snapshot", r.Snapshot)
	o.number("inode", uint64(r.Inode))
	o.text("from", r.From)
	o.text("from_snapshot", r.FromSnapshot)
	o.number("from_inode", uint64(r.FromInode))
	o.number("replaced_inode", uint64(r.Replaced))
	if r.Partial {
		o.key("partial")
		o.encoded = append(o.encoded, "true"...)
	}
	o.text("type", r.Type)
	o.text("set", r.Set)
	o.text("xattr", r.Xattr)
	o.encoded[0] = '{' // in place of the first comma
	return append(o.encoded, '}'), !o.needsEscapes
}

// A plainObject collects the members of a JSON object, each after a comma. It omits empty values.
type plainObject struct {
	encoded      []byte
	needsEscapes bool // encoded is not valid
}

func (o *plainObject) key(key string) {
	o.encoded = append(o.encoded, `,"`...)
	o.encoded = append(o.encoded, key...)
	o.encoded = append(o.encoded, `":`...)
}

func (o *plainObject) number(key string, value uint64) {
	if value != 0 {
		o.key(key)
		o.encoded = strconv.AppendUint(o.encoded, value, 10)
	}
}

func (o *plainObject) text(key, value string) {
	if value == "" {
		return
	}
	for _, b := range []byte(value) {
		switch b {
		case '"', '\\', '<', '>', '&':
			o.needsEscapes = true
		default:
			o.needsEscapes = o.needsEscapes || b < ' ' || b > '~'
		}
	}
	o.key(key)
	o.encoded = append(o.encoded, '"')
	o.encoded = append(o.encoded, value...)
	o.encoded = append(o.encoded, '"')
}
