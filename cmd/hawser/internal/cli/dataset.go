package cli

import "github.com/spf13/cobra"

func datasetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dataset", Short: "Prepare directory trees for training jobs",
		Example: "  hawser dataset seal /main/imagenet\n  hawser dataset status /main/imagenet",
	}
	cmd.AddCommand(datasetPack(), datasetMount(), datasetImport(), datasetCancel())
	cmd.AddCommand(alsoInMount(datasetWarm(), mountedDir.warm), alsoInMount(datasetCancelWarm(), mountedDir.cancelWarmUps), datasetUnpin())
	cmd.AddCommand(alsoInMount(datasetSeal(), mountedDir.seal), alsoInMount(datasetUnseal(), mountedDir.unseal))
	cmd.AddCommand(alsoInMount(datasetStatus(), mountedDir.status), datasetList())
	return cmd
}
