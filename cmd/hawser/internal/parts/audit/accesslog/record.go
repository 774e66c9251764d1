package accesslog

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/fileaudit"
)

// OpGap is the operation of a record that stands for lost ones.
const OpGap = "gap"

// A Record is one line of the log. Its strings are valid UTF-8.
type Record struct {
	Time      time.Time        `json:"time,omitzero"`
	Node      cluster.NodeID   `json:"node"`
	Client    string           `json:"client,omitempty"`
	Protocol  string           `json:"protocol,omitempty"`
	UID       *uint32          `json:"uid,omitempty"` // before squashing; nil in a gap
	Principal string           `json:"principal,omitempty"`
	Op        string           `json:"op"`
	Result    fileaudit.Result `json:"result,omitempty"`

	// Path and From are only for display if they are not UTF-8. PathBytes and FromBytes then hold them.
	Path         string      `json:"path,omitempty"`
	PathBytes    []byte      `json:"path_base64,omitempty"`
	Snapshot     string      `json:"snapshot,omitempty"`
	Inode        cluster.Ino `json:"inode,omitempty"`
	From         string      `json:"from,omitempty"`
	FromBytes    []byte      `json:"from_base64,omitempty"`
	FromSnapshot string      `json:"from_snapshot,omitempty"`
	FromInode    cluster.Ino `json:"from_inode,omitempty"`
	Replaced     cluster.Ino `json:"replaced_inode,omitempty"` // has lost its name to a rename
	Partial      bool        `json:"partial,omitempty"`        // see pathfind.Location

	Type  string `json:"type,omitempty"`  // of a file that was created, removed or renamed
	Set   string `json:"set,omitempty"`   // the attributes of a setattr, such as "mode=0600 size=0"
	Xattr string `json:"xattr,omitempty"` // the name of an extended attribute

	// A gap has the number of lost records, the time of the first loss, and the cause of the last.
	// The number omits the records that a crash has lost, so it can be 0.
	Lost  uint64    `json:"lost,omitempty"`
	Since time.Time `json:"since,omitzero"`
	Error string    `json:"error,omitempty"`
}

// Each line begins with linePrefix and its time in UTC. The time has a fixed width, so lines sort by it.
const (
	linePrefix = `{"time":"`
	timeLayout = "2006-01-02T15:04:05.000000000Z"
)

// marshal returns the JSON of a record without a time.
func (r *Record) marshal() []byte {
	encoded, _ := json.Marshal(r) // all its types can be encoded
	return []byte(audit.Printable(string(encoded)))
}

// appendStamp appends linePrefix and a time in timeLayout. Package time is several times faster with the layout RFC3339.
func appendStamp(dst []byte, at time.Time) []byte {
	dst = at.UTC().AppendFormat(append(dst, linePrefix...), time.RFC3339)
	point := len(dst) - len("Z")
	dst = strconv.AppendInt(dst[:point], int64(time.Second)+int64(at.Nanosecond()), 10) // a 1 and nine digits
	dst[point] = '.'
	return append(dst, 'Z')
}

// appendLine appends the line of a result of marshal.
func appendLine(dst []byte, at time.Time, encoded []byte) []byte {
	dst = append(append(appendStamp(dst, at), `",`...), encoded[len("{"):]...)
	return append(dst, '\n')
}

var typeNames = map[cluster.FileType]string{
	cluster.TypeRegular: "file", cluster.TypeDirectory: "directory", cluster.TypeSymlink: "symlink",
	cluster.TypeBlock: "block", cluster.TypeChar: "char", cluster.TypeFIFO: "fifo", cluster.TypeSocket: "socket",
}

// encode returns the marshaled record of an event, and remembers the name that the event shows.
func (l *Log) encode(e *fileaudit.Event) []byte {
	r := Record{
		Node: l.node, Client: e.Client, Protocol: e.Protocol, UID: new(e.UID), Principal: escape(e.Principal),
		Op: e.Op.String(), Result: e.Result, Inode: e.Target.File.Ino, FromInode: e.From.File.Ino, Replaced: e.Replaced,
		Type: typeNames[e.Type], Set: describeSet(&e.Set), Xattr: escape(e.Xattr),
	}
	at := l.names.Locate(e.Target)
	r.Path, r.PathBytes = exactPath(at.Path)
	r.Snapshot, r.Partial = escape(at.Snapshot), at.Partial
	if e.From != (fileaudit.Target{}) {
		from := l.names.Locate(e.From)
		r.From, r.FromBytes = exactPath(from.Path)
		r.FromSnapshot, r.Partial = escape(from.Snapshot), r.Partial || from.Partial
	}
	if t := e.Target; e.Result == fileaudit.OK && t.Name != "" && t.File.Ino != 0 && e.Op != fileaudit.Link {
		l.names.Found(t, e.Type == cluster.TypeDirectory)
		if t.File.Ino = e.Replaced; t.File.Ino != 0 { // it may still be open
			l.names.Found(t, e.Type == cluster.TypeDirectory)
		}
	}
	return r.marshal()
}

func escape(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return bytename.Escape(s)
}

func exactPath(path string) (shown string, exact []byte) {
	if utf8.ValidString(path) {
		return path, nil
	}
	return bytename.Escape(path), []byte(path)
}

func describeSet(s *cluster.SetAttr) string {
	var list []string
	if s.Mask&cluster.SetMode != 0 {
		list = append(list, fmt.Sprintf("mode=%04o", s.Mode))
	}
	if s.Mask&cluster.SetUID != 0 {
		list = append(list, fmt.Sprint("uid=", s.UID))
	}
	if s.Mask&cluster.SetGID != 0 {
		list = append(list, fmt.Sprint("gid=", s.GID))
	}
	if s.Mask&cluster.SetSize != 0 {
		list = append(list, fmt.Sprint("size=", s.Size))
	}
	if s.Mask&cluster.SetACL != 0 {
		list = append(list, "acl")
	}
	if s.Mask&(cluster.SetAtime|cluster.SetAtimeNow) != 0 {
		list = append(list, "atime")
	}
	if s.Mask&(cluster.SetMtime|cluster.SetMtimeNow) != 0 {
		list = append(list, "mtime")
	}
	return strings.Join(list, " ")
}
