package doctor

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/memlimit"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/verbs"
)

// Node checks the node that a configuration file describes; "" means the defaults and the
// environment. The version is that of the calling program.
func Node(ctx context.Context, file, version string) Report {
	c, err := bounded(ctx, func() (conf.Config, error) { return conf.Load(file) })
	if err != nil {
		return report(reviewUnloadable(err))
	}
	f := checkIdentity(ctx, c)
	if len(c.Node.Patterns) > 0 {
		written := c
		expanded, err := bounded(ctx, func() (conf.Config, error) { return disk.Expand(written) })
		if err != nil {
			f = append(f, reviewUnloadable(err)...)
		}
		if len(expanded.Node.Disks) > 0 {
			c = expanded
		}
	}
	for _, w := range c.Warnings {
		f.add(Warning, "config", "%s", w)
	}
	if file == "" && !slices.ContainsFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "HAWSER_") }) {
		f.add(Warning, "config", "there is no configuration file; checking the defaults").
			fix("on a node, write /etc/hawser/hawser.yaml; on a client, run `hawser doctor --mount PATH`")
	}
	return report(f.orOK("config", "valid, for node %s", c.Node.Name),
		checkDisks(ctx, c), checkClockSync(), reviewMemory(c, memlimit.Bytes()), reviewAddresses(c, localSubnets()),
		checkServer(ctx, c, version), checkSecrets(ctx, c, file), checkCredentials(ctx, c), reviewListeners(c))
}

// Hardware runs, in a server, the checks that depend on its machine's disks, clock, memory and network.
func Hardware(ctx context.Context, c conf.Config, s member.Status) (list []monitor.Finding) {
	for _, f := range slices.Concat(checkDisks(ctx, c), checkClockSync(), reviewMemory(c, memlimit.Bytes()), checkPaths(ctx, c, s)) {
		list = append(list, monitor.Finding{Check: f.Check, Severity: string(f.Severity), Message: f.Message, Remedy: f.Remedy})
	}
	return list
}

// checkIdentity compares the configuration with the identity in node.data, as a start does.
func checkIdentity(ctx context.Context, c conf.Config) findings {
	_, err := bounded(ctx, func() (struct{}, error) {
		return struct{}{}, member.CheckIdentity(c.Node.Data, cluster.NodeID(c.Node.Name))
	})
	if err != nil {
		return reviewUnloadable(err)
	}
	return nil
}

// reviewUnloadable describes a configuration that cannot be loaded.
func reviewUnloadable(err error) (f findings) {
	for line := range strings.SplitSeq(err.Error(), "\n") {
		f.add(Error, "config", "%s", line)
	}
	return f
}

// checkServer runs the checks that depend on whether the server is running.
func checkServer(ctx context.Context, c conf.Config, version string) (f findings) {
	client := api.Dial(c.Listen.Admin)
	status, err := ask(ctx, client.Status)
	switch {
	case api.NotRunning(err):
		f.add(Note, "server", "not running, so the other nodes and the exports were not checked").
			fix("run `systemctl enable --now hawser`, and check again once the node is in a cluster")
		return slices.Concat(checkFreePorts(ctx, c), checkRDMA(c, verbs.System), reviewOpenFiles(c, openFileLimit(), Note, "a server started from this shell"), f)
	case errors.Is(err, context.DeadlineExceeded):
		f.add(Error, "server", "%s: %v", c.Listen.Admin, errTimeout).fix("see `journalctl -u hawser`, and restart the server if it hangs")
		return f
	case err != nil:
		f.add(Error, "server", "%v", err) // admin errors include a remedy
		return f
	case status.Version != version:
		f.add(Warning, "versions", "the server runs %s, but this program is %s", status.Version, version).
			fix("run `hawser cluster restart`")
	}
	if status.Cluster.Details.Has(problem.NodeDataMissing) {
		f.add(Error, "cluster", "%s", strings.Join(status.Cluster.Problems, "; "))
		return f
	}
	if !status.Cluster.Member {
		f.add(Warning, "cluster", "this node is in no cluster").
			fix("run `hawser cluster init` on the first node, and `hawser cluster join` on the others")
		return f
	}
	return slices.Concat(f, reviewStatus(status), reviewPools(ctx, status, needsNames(c), lookupName), checkHosts(ctx, c, client, status.Cluster.Self),
		checkPaths(ctx, c, status.Cluster), checkAccess(ctx, c, client, status.Cluster))
}

// ask makes one request of the local server.
func ask[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return request(ctx)
}

func hasRole(c conf.Config, role string) bool { return slices.Contains(c.Node.Roles, role) }
