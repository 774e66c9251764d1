package cli

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/conf"
)

func dataCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "data", Short: "Access the data of stopped nodes"}
	cmd.AddCommand(dataExport(), dataServe())
	return cmd
}

func dataExport() *cobra.Command {
	var req offline.ExportRequest
	cmd := &cobra.Command{
		Use: "export --to DIR [CONFIG...]", Short: "Export files from stopped nodes to a local directory",
		Long: "Extract files when the cluster cannot be recovered. Name the surviving, stopped nodes by their\n" +
			"configuration files or with --data-dir and --disk. One data directory is enough for the metadata;\n" +
			"the disks must hold one copy of each blob.\n\n" +
			"Modes, times, extended attributes and links are preserved, and so are owners and ACLs if you are root.\n" +
			"Incomplete files get the suffix .hawser-incomplete. If the export is interrupted, run it again to\n" +
			"resume. The exit status is 0 if nothing is missing.\n\n" +
			"An entry or attribute that the destination refuses is named and skipped. Export what lies too deep with\n" +
			"--path, and give each --snapshot a destination of its own.",
	}
	cmd.Flags().StringVar(&req.To, "to", "", "destination directory")
	cmd.Flags().StringVar(&req.Volume, "volume", "", "volume name or ID (default: all, each in its own subdirectory)")
	cmd.Flags().StringVar(&req.Path, "path", "", "export only this path within the volume")
	cmd.Flags().StringVar(&req.Snapshot, "snapshot", "", "export this snapshot instead of the live files")
	addConfigs := stoppedNodeFlags(cmd, &req.Data, &req.Disks, &req.Spare.Directories)
	spareSecretFlags(cmd, &req.Spare)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if req.To == "" {
			return errors.New("--to is missing: specify the destination directory")
		}
		if err := addConfigs(args); err != nil {
			return err
		}
		if req.Path != "" && req.Volume == "" {
			return errors.New("--path requires --volume")
		}
		found := newFindings(cmd, "missing:")
		sum, err := offline.Export(cmd.Context(), req, found.add, func(line string) {
			fmt.Fprintln(cmd.ErrOrStderr(), line)
		})
		result := struct {
			offline.ExportSummary
			*findings
		}{sum, found}
		err = errors.Join(err, printResult(cmd, result, func(w io.Writer) {
			fmt.Fprintf(w, "%d files complete, %d incomplete, %d directories, links and others; %s written by this run\n",
				sum.Files, sum.Damaged, sum.Others, humanize.IBytes(sum.Bytes))
		}))
		if err != nil {
			return fmt.Errorf("export failed: %w; run it again to resume", err)
		}
		if sum.Damaged+sum.Failed > 0 {
			return fmt.Errorf("export incomplete: %d files have missing data, %d entries or attributes could not be restored; see the output above", sum.Damaged, sum.Failed)
		}
		return nil
	}
	return withJSON(cmd)
}

// stoppedNodeFlags defines --data-dir, --disk and --remotes-dir. The returned function adds the directories
// from configuration files and applies the default disk.
func stoppedNodeFlags(cmd *cobra.Command, data, disks, remoteDirs *[]string) (addConfigs func(files []string) error) {
	cmd.Flags().StringSliceVar(data, "data-dir", nil, "data directory of a stopped node; may be repeated")
	cmd.Flags().StringSliceVar(disks, "disk", nil, "disk directory of a stopped node; may be repeated")
	cmd.Flags().StringSliceVar(remoteDirs, "remotes-dir", nil, "`directory` from which remotes may read their files, as in remotes.directories; may be repeated")
	return func(files []string) error {
		for i, dir := range *remoteDirs {
			full, err := filepath.Abs(dir) // a remote names its files by their full paths
			if err != nil {
				return err
			}
			(*remoteDirs)[i] = full
		}
		for _, f := range files {
			c, err := conf.Load(f)
			if ignoreSubnets(err) != nil {
				return err
			}
			*data, *disks = append(*data, c.Node.Data), append(*disks, disk.Dirs(c)...)
			*remoteDirs = append(*remoteDirs, c.Remotes.Directories...)
		}
		if len(*data) == 0 {
			return errors.New("no data directory given: pass the configuration file of a stopped node, or --data-dir DIR")
		}
		if len(*disks) == 0 {
			*disks = []string{filepath.Join((*data)[0], "disk")}
		}
		return nil
	}
}
