package bundle

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/support"
)

// maxTotal bounds the sum of the files in an archive, in bytes.
const maxTotal = 1 << 30

var errFull = errors.New("the archive has reached its size limit: select fewer nodes with --node")

// A Gap names some files that an archive lacks for one reason.
type Gap struct {
	Node   cluster.NodeID `json:"node,omitempty"`  // empty for files that are not those of one node
	Files  []string       `json:"files,omitempty"` // empty if none of the server's files has arrived
	Reason string         `json:"reason"`
}

// String describes the gap in a sentence.
func (g Gap) String() string {
	what := cmp.Or(strings.Join(g.Files, ", "), "the files")
	switch {
	case g.Node != "":
		what += " of node " + string(g.Node)
	case len(g.Files) == 0:
		what += " of the cluster and of all running servers"
	}
	return fmt.Sprintf("the archive lacks %s: %s", what, g.Reason)
}

// An archive is a compressed tar file with one directory. Its methods other than close are safe for concurrent use.
type archive struct {
	root    string
	created time.Time

	mu   sync.Mutex
	gzip *gzip.Writer
	tar  *tar.Writer
	room int   // bytes
	err  error // of the first write that has failed
	gaps []Gap
}

func newArchive(w io.Writer, created time.Time) *archive {
	a := &archive{root: Name(created) + "/", created: created, gzip: gzip.NewWriter(w), room: maxTotal}
	a.tar = tar.NewWriter(a.gzip)
	a.err = a.tar.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: a.root, Mode: 0o700, ModTime: created})
	return a
}

// add writes a file unless it is empty. Its error means that the file is too large; close reports those of the output.
func (a *archive) add(name string, data []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case len(data) > support.MaxFile:
		return support.ErrTooLarge
	case len(data) > a.room:
		return errFull
	case len(data) > 0:
		a.room -= len(data)
		a.writeLocked(name, data)
	}
	return nil
}

func (a *archive) writeLocked(name string, data []byte) {
	if a.err == nil {
		a.err = a.tar.WriteHeader(&tar.Header{Name: a.root + name, Mode: 0o600, Size: int64(len(data)), ModTime: a.created})
	}
	if a.err == nil {
		_, a.err = a.tar.Write(data)
	}
}

// lack records why a file is missing. The name "" stands for all files of the node or, without a node, of the cluster.
func (a *archive) lack(node cluster.NodeID, name string, cause error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	reason := support.Redact(cause.Error())
	if name == "" {
		a.gaps = append(a.gaps, Gap{Node: node, Reason: reason})
		return
	}
	i := slices.IndexFunc(a.gaps, func(g Gap) bool { return g.Node == node && g.Reason == reason && len(g.Files) > 0 })
	if i < 0 {
		a.gaps = append(a.gaps, Gap{node, []string{name}, reason})
		return
	}
	a.gaps[i].Files = append(a.gaps[i].Files, name)
	slices.Sort(a.gaps[i].Files)
}

// close writes the summary with the gaps, for which there is always room, and ends the archive.
func (a *archive) close(s *Summary) error {
	s.Gaps = append([]Gap{}, a.gaps...)
	slices.SortStableFunc(s.Gaps, func(x, y Gap) int { return cmp.Compare(x.Node, y.Node) })
	summary, err := support.JSON(s)
	if err != nil {
		return err
	}
	a.writeLocked("summary.json", summary)
	return cmp.Or(a.err, a.tar.Close(), a.gzip.Close())
}
