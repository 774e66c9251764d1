package cli

import "github.com/spf13/cobra"

func (s *shared) dataset() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dataset", Short: "Prepare directory trees for training jobs",
		Example: "  hawser dataset seal /main/imagenet\n  hawser dataset status /main/imagenet",
	}
	cmd.AddCommand(s.datasetPack(), s.datasetImport(), s.datasetCancel())
	cmd.AddCommand(s.datasetWarm(), s.datasetUnpin())
	cmd.AddCommand(s.datasetSeal(), s.datasetUnseal(), s.datasetStatus(), s.datasetList())
	return cmd
}
