// Package cli implements the subcommands of the hawser program.
package cli

import "github.com/spf13/cobra"

// Root returns the program's root command.
func Root(version string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "hawser",
		Short: "A clustered NFS server that stock Linux clients mount",
		Long: "Hawser is a clustered NFS server. Every node serves every file to the standard Linux NFS client. Run\n" +
			"`hawser dev` to try it on this machine.\n\n" +
			"On a terminal, the commands that take --yes ask before a loss. In a script, only the following need\n" +
			"that flag: backup prune, snapshot rollback, volume delete, cluster recover and pool recover. The others\n" +
			"proceed, but the deletions that a new rule or retention causes wait for an hour without it.",
		Example:       "  hawser dev\n  hawser status\n  hawser volume create scratch",
		Version:       version,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	cmd.PersistentFlags().String("config", "", "the node's configuration file (default "+defaultConfig+" if it exists; or $HAWSER_CONFIG)")
	topic := func(title string, commands ...*cobra.Command) {
		cmd.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
			cmd.AddCommand(c)
		}
	}
	topic("Running a node", serverCommand(), devCommand(), configCommand(), doctorCommand(), csiCommand())
	topic("Cluster and hardware", clusterCommand(), nodeCommand(), poolCommand(), diskCommand(), addressCommand(), certCommand(), tokenCommand(), rebalanceCommand(), safeToStopCommand(), upgradeCommand(), applyCommand())
	topic("Volumes and access", volumeCommand(), junctionCommand(), classCommand(), exportCommand(), quotaCommand(), locksCommand())
	topic("Directory trees", duCommand(), findCommand(), mkdirCommand(), mvCommand(), rmCommand(), migrateCommand(), deletionsCommand())
	topic("Datasets and data protection", datasetCommand(), snapshotCommand(), lifecycleCommand(), backupCommand(), remoteCommand(), keyCommand())
	topic("Monitoring", statusCommand(), healthCommand(), dfCommand(), topCommand(), clientsCommand(), eventsCommand(), jobsCommand(), auditCommand(),
		supportBundleCommand())
	topic("Checking and recovery", checkCommand(), scrubCommand(), repairCommand(), fileCommand(), dataCommand())
	topic("Testing a server", cleanUpOnHangup(qualifyCommand()), benchCommand(), cleanUpOnHangup(conformanceCommand()))
	cmd.AddCommand(versionCommand(), sentinelCommand())
	cmd.InitDefaultCompletionCmd()
	cmd.SetFlagErrorFunc(flagError)
	noteJunctions(cmd)
	applyConventions(cmd)
	useConfigSyntax(cmd)
	refuseRepeats(cmd)
	checkHelpTopics(cmd)
	completeValues(cmd)
	return cmd
}
