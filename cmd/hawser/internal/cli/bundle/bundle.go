// Package bundle writes the archive of `hawser support-bundle`.
//
// It asks one server, which asks the other nodes directly and so needs no quorum. Whatever does not
// arrive in time becomes a Gap. Package support decides what a file may hold.
package bundle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// Options says where the files come from.
type Options struct {
	Version string // of this program
	// Server is the server to ask. It is nil if an invalid configuration hides which one that is.
	Server *api.Endpoints
	// Local is used if the server supplies no files of its own. It is nil for a server on another machine.
	Local *Local
	// Nodes selects the nodes whose files are wanted. Empty means all.
	Nodes []string
	// Timeout limits each request.
	Timeout time.Duration
}

// A Summary says what an archive holds. It is also the archive's file summary.json.
type Summary struct {
	Created time.Time `json:"created"`
	Version string    `json:"version"` // of the program that has written the archive
	// Nodes lists those whose servers have supplied files.
	Nodes []cluster.NodeID `json:"nodes"`
	Gaps  []Gap            `json:"missing"`
}

// Name returns the name of an archive's directory, which is also its file's default name without the extension.
func Name(created time.Time) string {
	return "hawser-support-" + created.UTC().Format("20060102T150405Z")
}

// A collection is one call of Write.
type collection struct {
	Options
	*archive
}

// Write writes an archive to w. After an error, what it has written is useless.
func Write(ctx context.Context, w io.Writer, created time.Time, o Options) (Summary, error) {
	c := &collection{o, newArchive(w, created)}
	s := Summary{Created: created.UTC(), Version: o.Version, Nodes: []cluster.NodeID{}}
	switch hosts, err := c.hosts(ctx); {
	case err == nil:
		nodes, err := c.collectCluster(ctx, hosts)
		if err != nil {
			return s, err
		}
		s.Nodes = append(s.Nodes, nodes...)
	case errors.Is(err, cluster.EACCES):
		return s, needsAdmin(err)
	case o.Local == nil:
		return s, fmt.Errorf("%w\nrun this command on a node, where it needs neither a quorum nor a running server", err)
	case errors.Is(err, fs.ErrPermission):
		return s, err
	case api.NotRunning(err):
		c.lack("", "", errors.New("this node's server is not running: also run this command on a node whose server is"))
	default:
		c.lack("", "", fmt.Errorf("this node's server cannot be asked (%w): also run this command on another node", err))
	}
	if o.Local != nil && c.needsLocal(s.Nodes) {
		c.collectLocal(ctx)
	}
	if ctx.Err() != nil {
		return s, fmt.Errorf("interrupted: %w", ctx.Err())
	}
	err := c.close(&s)
	return s, err
}

// needsAdmin explains a server's refusal of the caller's token.
func needsAdmin(refusal error) error {
	return fmt.Errorf("a support bundle needs the role admin: %w", refusal)
}

func (c *collection) hosts(ctx context.Context) ([]monitor.Host, error) {
	if c.Server == nil {
		return nil, errors.New("its configuration does not load")
	}
	return within(ctx, c.Timeout, c.Server.Hosts)
}

// needsLocal reports whether this machine's node is wanted, and is not among those that have supplied files.
func (c *collection) needsLocal(supplied []cluster.NodeID) bool {
	name := c.Local.Config.Node.Name
	return len(supplied) == 0 || c.wants(cluster.NodeID(name)) && !slices.Contains(supplied, cluster.NodeID(name))
}

func (c *collection) wants(node cluster.NodeID) bool {
	return len(c.Nodes) == 0 || slices.Contains(c.Nodes, string(node))
}

// within runs a request for at most timeout, even if the request blocks in a file system.
func within[T any](ctx context.Context, timeout time.Duration, request func(context.Context) (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = request(ctx)
		done <- err
	}()
	select {
	case err := <-done:
		if err == nil || ctx.Err() == nil {
			return result, err
		}
	case <-ctx.Done():
	}
	return none, fmt.Errorf("no answer within %v", timeout)
}
