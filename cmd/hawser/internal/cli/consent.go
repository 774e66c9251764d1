package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

// maxNamedLosses is how many names a description of deletions lists.
const maxNamedLosses = 10

const graceHelp = "A change that deletes existing data lists it, and asks on a terminal. In a script, those deletions\n" +
	"wait for an hour, unless you pass --yes."

// A lossFunc describes the data or redundancy that a command would give up. It returns
// nothing if the request is invalid, because the command itself reports that.
type lossFunc func(ctx context.Context, c *call) []string

// askBeforeLoss makes cmd show its losses before it runs, and ask on a terminal. Elsewhere
// the command proceeds without a question. It adds --yes, and sets confirmed if that flag
// was given or the user agreed.
func askBeforeLoss(cmd *cobra.Command, confirmed *bool, describe lossFunc) *cobra.Command {
	cmd.Flags().BoolVar(confirmed, "yes", false, "confirm that the change may delete data or reduce redundancy at once")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var losses []string
		if err := callServer(cmd, args, time.Minute, func(ctx context.Context, c *call) error {
			losses = describe(ctx, c)
			return nil
		}); err != nil {
			return err
		}
		in, out := cmd.InOrStdin(), cmd.ErrOrStderr()
		writeEach(out, "warning:", losses)
		if len(losses) > 0 && !*confirmed && interactive(in, out) {
			if err := askToContinue(cmd.Context(), in, out); err != nil {
				return err
			}
			*confirmed = true
		}
		return run(cmd, args)
	}
	return cmd
}

// askOnTerminal makes a command that cannot be undone show its losses on a terminal, and ask. It adds
// --yes, with which the command runs as it does in a script: without a question or a further request.
// It suits a command that deletes no data, or only what its arguments name.
func askOnTerminal(cmd *cobra.Command, describe lossFunc) *cobra.Command {
	return askIf(asksUser, cmd, describe)
}

// requireConsent makes a command ask on a terminal, and fail in a script, if it has losses and no --yes.
func requireConsent(cmd *cobra.Command, describe lossFunc) *cobra.Command {
	return askIf(lacksYes, cmd, describe)
}

func askIf(needed func(*cobra.Command) bool, cmd *cobra.Command, describe lossFunc) *cobra.Command {
	cmd.Flags().Bool("yes", false, "skip the confirmation prompt")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !needed(cmd) {
			return run(cmd, args)
		}
		err := callServer(cmd, args, time.Minute, func(ctx context.Context, c *call) error {
			losses := describe(ctx, c)
			if len(losses) == 0 {
				return nil
			}
			writeEach(c.errOut, "warning:", losses)
			if !asksUser(cmd) {
				return errors.New("nothing was changed: in a script, confirm this with --yes")
			}
			return askToContinue(cmd.Context(), cmd.InOrStdin(), c.errOut)
		})
		if err != nil {
			return err
		}
		return run(cmd, args)
	}
	return cmd
}

func lacksYes(cmd *cobra.Command) bool { return flagText(cmd, "yes") != "true" }

func asksUser(cmd *cobra.Command) bool {
	return lacksYes(cmd) && interactive(cmd.InOrStdin(), cmd.ErrOrStderr())
}

// forcedLosses describes the forced removal of a disk or node, given the answer of its safety check.
func forcedLosses(what string, needed api.Consequences, err error) []string {
	losses := needed.Reasons
	if err != nil {
		losses = append(losses, fmt.Sprint("cannot tell what would be lost: ", err))
	}
	return append(losses, "the removal of "+what+" cannot be undone")
}

// A liftConsent is the user's consent to a command that ends a protection from lifecycle rules.
type liftConsent struct{ confirmed, exposes bool }

// ask applies askBeforeLoss to cmd, with the entries that preview returns.
func (l *liftConsent) ask(cmd *cobra.Command, preview func(context.Context, *call) ([]api.Exposure, error)) *cobra.Command {
	return askBeforeLoss(cmd, &l.confirmed, func(ctx context.Context, c *call) []string {
		exposures, _ := preview(ctx, c) // the server grants the grace period even if this fails
		losses := exposureLosses(exposures)
		l.exposes = len(losses) > 0
		return losses
	})
}

// report shows the grace period that a request has begun, unless it failed with err. It returns err.
func (l *liftConsent) report(c *call, err error) error {
	if err == nil && l.exposes && !l.confirmed {
		writeGrace(c.errOut, time.Now().Add(durable.GracePeriod))
	}
	return err
}

// askToContinue returns an error unless the user answers yes.
func askToContinue(ctx context.Context, in io.Reader, out io.Writer) error {
	fmt.Fprint(out, "Continue? [y/N] ")
	answer := strings.ToLower(readAnswer(ctx, in))
	if answer != "y" && answer != "yes" {
		return errors.New("not confirmed, nothing was changed (--yes skips the prompt)")
	}
	return nil
}

// readAnswer returns a line of input without the spaces around it, or "" if ctx ends first. The program
// catches Ctrl-C, which therefore ends ctx but does not interrupt a read.
func readAnswer(ctx context.Context, in io.Reader) string {
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // the end of the input ends the line
		answer <- strings.TrimSpace(line)
	}()
	select {
	case line := <-answer:
		return line
	case <-ctx.Done():
		return ""
	}
}

// interactive reports whether a person can both see a question and answer it.
func interactive(in io.Reader, out io.Writer) bool {
	inFile, _ := in.(*os.File)
	return isTerminal(inFile) && isTerminal(fileOf(out))
}

func isTerminal(f *os.File) bool {
	if f == nil {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// listLosses joins the first names, and counts the others.
func listLosses(names []string) string {
	text := quoteUnprintable(strings.Join(names[:min(len(names), maxNamedLosses)], ", "))
	if len(names) > maxNamedLosses {
		text += fmt.Sprintf(" and %d more", len(names)-maxNamedLosses)
	}
	return text
}

// writeGrace tells until when the deletions of an unconfirmed change are postponed, if they are.
func writeGrace(w io.Writer, until time.Time) {
	if !until.IsZero() {
		writeLines(w, listing.Grace(until))
	}
}
