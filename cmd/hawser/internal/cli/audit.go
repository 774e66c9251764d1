package cli

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
)

func auditCommand() *cobra.Command {
	return withFileAudit(withJSON(&cobra.Command{
		Use: "audit [PATH]", Short: "List this node's administrative changes, or who has used files", Args: cobra.MaximumNArgs(1),
		Long: "List the changes in this node's audit log, oldest first. The server need not be running. A change\n" +
			"shown as started is still running or was interrupted. In JSON, the caller has the uid, the login_uid\n" +
			"of the user behind sudo, and the name of the token of a remote request. An entry gap stands for changes\n" +
			"that went to the server's log instead. Edits of the configuration file are not recorded.\n\n" +
			"With --files, list the latest records of the exports that have the option audit=, from all nodes. PATH\n" +
			"is a file or a tree, and need not exist any more. If a node does not answer, the command prints the\n" +
			"others' records and then fails.\n\n" +
			"An existing file is also found under its other and earlier names. For any other PATH, follow the renames\n" +
			"in the output. A record has only one name of a file with several, and /VOLUME/? finds the files without a\n" +
			"known directory. A retried change can have two records. The op read-access means that the client was told\n" +
			"that the user may not read the file.",
		Example: "  hawser audit --files /main/data/report\n  hawser audit --files --user 1001 --since 1d -o json\n  hawser audit",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := configOf(cmd).loadForClient()
			if err != nil {
				return err
			}
			changes, corrupt, err := audit.Read(c.Node.Data)
			if err != nil {
				return fmt.Errorf("failed to read the audit log in node.data: %w", err)
			}
			if audit.MayHaveDropped(c.Node.Data) {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning: the audit log is at its size limit, so changes before the first listed one may have been deleted")
			}
			if corrupt > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: corrupt lines skipped: %d\n", corrupt)
			}
			return printResult(cmd, changes, func(w io.Writer) { writeAudit(w, changes) })
		},
	}))
}

var writeAudit = asTable(auditRows)

func auditRows(t io.Writer, changes []audit.Entry) {
	fmt.Fprintln(t, "TIME\tUID\tOUTCOME\tCOMMAND\tCHANGE")
	for _, e := range changes {
		uid, command := "unknown", "-"
		if c := e.Caller; c != nil {
			uid, command = fmt.Sprint(c.UID), cmp.Or(audit.Printable(c.Command), command)
			if c.LoginUID != nil && *c.LoginUID != c.UID {
				uid += fmt.Sprintf(" (login %d)", *c.LoginUID)
			}
			if c.Address != "" {
				uid += " at " + audit.Printable(c.Address)
			}
			if c.Token != "" {
				uid = audit.Printable("token " + c.Token)
			}
		}
		change := e.Describe(api.ActionName)
		if e.Error != "" {
			change += ": " + e.Error
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", e.Time.Format(time.RFC3339), uid, e.Outcome, command, audit.Printable(change))
	}
}
