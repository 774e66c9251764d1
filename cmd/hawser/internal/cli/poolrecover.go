package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// poolRecoveryTimeout bounds each request of `pool recover`, which waits for the volumes.
const poolRecoveryTimeout = 2 * time.Minute

func poolRecover() *cobra.Command {
	var req api.PoolRecoveryRequest
	var dryRun, yes bool
	cmd := &cobra.Command{
		Use: "recover POOL", Short: "Recover a pool's volumes after permanent loss of their quorum", Args: cobra.ExactArgs(1),
		Long: "Each volume without a quorum continues from the newest replica on a running node. Changes that only\n" +
			"the lost nodes have are missing. The other pools keep serving. If the command is interrupted, run it again.\n\n" +
			"While a lost node may have a newer replica, the volume frees no space, so that those changes keep their\n" +
			"data. If such a node returns, --from switches to its replica. If none will, --accept gives them up.\n" +
			"The same holds after `hawser cluster recover` in a cluster with pools.",
		Example: "  hawser pool recover training --dry-run\n  hawser pool recover training\n  hawser pool recover training --from n5\n  hawser pool recover training --accept",
	}
	f := cmd.Flags()
	f.StringVar(&req.Volume, "volume", "", "act only on the volume of this `name`")
	f.StringVar((*string)(&req.From), "from", "", "switch to the newer replicas that this `node` keeps")
	f.Uint64Var(&req.Index, "index", 0, "with --from and --volume, switch to the kept replica with this last `index`, even if it is not newer")
	f.BoolVar(&req.Accept, "accept", false, "give up the changes that other replicas may have, and free space again")
	f.BoolVar(&dryRun, "dry-run", false, "show the replicas and the plan, and change nothing")
	f.BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	cmd.MarkFlagsMutuallyExclusive("from", "accept")
	return report(cmd, poolRecoveryTimeout, func(ctx context.Context, c *call) ([]api.VolumeRecovery, error) {
		req.Pool = c.args[0]
		volumes, err := c.PreviewPoolRecovery(ctx, req)
		if err != nil {
			return nil, err
		}
		var losses []string
		for _, v := range volumes {
			if v.Action != "" {
				losses = append(losses, v.Loss)
				req.Confirmed = append(req.Confirmed, v.Plan)
			}
		}
		writeEach(c.errOut, "warning:", losses)
		if dryRun {
			return volumes, nil
		}
		if len(losses) == 0 {
			return volumes, blockedRecoveries(volumes)
		}
		if !yes {
			if err := confirm(cmd.Context(), c.errOut, cmd.InOrStdin(), "the pool", req.Pool); err != nil {
				return nil, err
			}
		}
		// The prompt does not count against the timeout.
		err = c.bounded(func(ctx context.Context) (err error) {
			volumes, err = c.RecoverPool(ctx, req)
			return err
		})
		if err != nil {
			return nil, err
		}
		return volumes, blockedRecoveries(volumes)
	}, writeVolumeRecoveries)
}

// blockedRecoveries returns an error if a request has not had its effect on some volume.
func blockedRecoveries(volumes []api.VolumeRecovery) error {
	var reasons []string
	for _, v := range volumes {
		if v.Blocked {
			reasons = append(reasons, v.State)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return errors.New(strings.Join(reasons, "\n"))
}

func writeVolumeRecoveries(w io.Writer, volumes []api.VolumeRecovery) {
	if slices.ContainsFunc(volumes, func(v api.VolumeRecovery) bool { return len(v.Replicas) > 0 }) {
		t := newTable(w)
		fmt.Fprintln(t, "VOLUME\tNODE\tREPLICA\tLAST TERM\tLAST INDEX\tNEWEST COMMAND")
		for _, v := range volumes {
			for _, r := range v.Replicas {
				term, newest := "-", "-"
				if r.LastTerm > 0 {
					term = fmt.Sprint(r.LastTerm)
				}
				if !r.Newest.IsZero() {
					newest = r.Newest.Format(time.RFC3339)
				}
				fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%s\n", v.Volume, r.Node, r.Use, term, r.LastIndex, newest)
			}
		}
		t.flush()
	}
	for _, v := range volumes {
		fmt.Fprintln(w, v.State)
	}
	if !slices.ContainsFunc(volumes, func(v api.VolumeRecovery) bool { return v.Action != "" }) {
		fmt.Fprintln(w, "nothing to do")
	}
}
