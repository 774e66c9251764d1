package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func volumeMove() *cobra.Command {
	var req api.MoveRequest
	var dryRun, yes, noWait bool
	cmd := &cobra.Command{
		Use: "move NAME", Short: "Move a volume's metadata to another pool", Args: cobra.ExactArgs(1),
		Long: "File data stays on its disks. The command first lists what clients would lose, and asks on a terminal.\n\n" +
			"The move waits until the Linux clients with NFSv4 have unmounted all volumes of the old pool, and until no\n" +
			"client holds a lock in the volume. With --force it waits for neither, and releases the locks. A client that\n" +
			"still has the volume mounted then gets \"stale file handle\", as NFSv3 clients always do, and must remount.\n\n" +
			"The cluster carries out the move, which continues if the command is interrupted. Without flags, the\n" +
			"command shows its progress.",
	}
	f := cmd.Flags()
	f.StringVar(&req.Pool, "pool", "", "the pool that should serve the volume")
	f.BoolVar(&req.Force, "force", false, "move the volume even if clients lose their locks, or their mounts become stale")
	f.BoolVar(&dryRun, "dry-run", false, "list what clients would lose, and change nothing")
	f.BoolVar(&noWait, "no-wait", false, "return once the move has started")
	f.BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	cmd.AddCommand(volumeMoveCancel())
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) (move api.VolumeMove, err error) {
		switch req.Volume = c.args[0]; {
		case req.Pool == "" && (req.Force || dryRun):
			return move, errors.New("--force and --dry-run need --pool")
		case req.Pool == "":
			return c.MoveStatus(ctx, req.Volume)
		}
		if move, err = c.PreviewMove(ctx, req.Volume, req.Pool); err != nil {
			return move, err
		}
		if writeEach(c.errOut, "warning:", move.Warnings); dryRun {
			return move, nil
		}
		if in := cmd.InOrStdin(); len(move.Warnings) > 0 && !yes && interactive(in, c.errOut) {
			if err := askToContinue(cmd.Context(), in, c.errOut); err != nil {
				return move, err
			}
		}
		// The prompt does not count against the timeout.
		err = c.bounded(func(ctx context.Context) (err error) {
			move, err = c.MoveVolume(ctx, req)
			return err
		})
		if err != nil || noWait {
			return move, err
		}
		if move, err = followMove(c, move); err == nil && move.Pool != req.Pool {
			err = fmt.Errorf("the move was cancelled: volume %s stays in pool %s", move.Volume, move.Pool)
		}
		return move, err
	}, writeMove)
}

func volumeMoveCancel() *cobra.Command {
	cmd := &cobra.Command{Use: "cancel NAME", Short: "Leave a volume in its pool, unless it has switched already", Args: cobra.ExactArgs(1)}
	noWait := cmd.Flags().Bool("no-wait", false, "do not wait until the move is undone")
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.VolumeMove, error) {
		move, err := c.MoveVolume(ctx, api.MoveRequest{Volume: c.args[0], Cancel: true})
		if err != nil || *noWait {
			return move, err
		}
		return followMove(c, move)
	}, writeMove)
}

// moveOutage is for how long followMove tolerates errors. The nodes that answer change with the
// volume's pool, and may be electing a leader.
const moveOutage = time.Minute

// followMove waits until a move has ended, and shows its progress whenever that changes.
func followMove(c *call, move api.VolumeMove) (api.VolumeMove, error) {
	shown, answered := "", time.Now()
	err := c.await(func() bool { return move.To != "" }, func() {
		if line := moveProgress(move); line != shown {
			fmt.Fprintln(c.errOut, line)
			shown = line
		}
	}, func(ctx context.Context) error {
		now, err := c.MoveStatus(ctx, move.Volume)
		if err == nil {
			move, answered = now, time.Now()
		} else if c.cmd.Context().Err() != nil || errors.Is(err, cluster.ENOENT) || time.Since(answered) > moveOutage {
			return fmt.Errorf("failed to follow the move, which continues; see `hawser volume move %s`: %w", move.Volume, err)
		}
		return nil
	})
	return move, err
}

func moveProgress(move api.VolumeMove) string {
	line := move.Phase
	var received uint64
	current := 0
	for _, r := range move.Replicas {
		if received += r.Bytes; r.Current {
			current++
		}
	}
	if n := len(move.Replicas); current < n {
		line += fmt.Sprintf(": %d of %d replicas are current, %s of %s copied", current, n, humanize.IBytes(received), humanize.IBytes(uint64(n)*move.Bytes))
	}
	if move.Waiting != "" {
		line += ": " + move.Waiting
	}
	return line
}

func writeMove(w io.Writer, move api.VolumeMove) {
	if move.To == "" {
		fmt.Fprintf(w, "Volume %s is in pool %s, with %s of metadata.\n", move.Volume, move.Pool, humanize.IBytes(move.Bytes))
		return
	}
	fmt.Fprintf(w, "Volume %s is moving to pool %s: %s\n", move.Volume, move.To, moveProgress(move))
}
