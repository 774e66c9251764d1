package cli

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
)

// A completer returns the words that can replace typed. It may return other words too, which matches drops.
type completer func(cmd *cobra.Command, typed string) ([]string, cobra.ShellCompDirective)

// completers has the values of flags, and of the parameters in the commands' Use. A key that begins with a command
// applies to that command and its subcommands, and overrides a shorter key.
var completers = map[string]completer{
	"VOLUME":                completeVolume(registry.VolumeLive),
	"volume NAME":           completeVolume(registry.VolumeLive),
	"volume create NAME":    oneOf[string](),
	"volume undelete NAME":  completeVolume(registry.VolumeDeleted),
	"PATH":                  completePath,
	"NODE":                  fromNodes(nodeName),
	"--node":                fromNodes(nodeName),
	"--home":                fromNodes(nodeName),
	"--rack":                fromNodes(func(n member.NodeStatus) string { return n.Rack }),
	"POOL":                  fromNodes(poolName),
	"--pool":                fromNodes(poolName),
	"--output":              oneOf("text", "json"),
	"events --kind":         oneOf(event.Kinds()...),
	"--ignore":              completeProblemKind,
	"token --role":          oneOf(api.Roles...),
	"--nfs-version":         oneOf(source.Versions...),
	"top --sort":            oneOf("load", "read", "write", "ops", "latency"),
	"top --by":              oneOf("client", "user"),
	"du --by":               oneOf("user", "group", "age", "class"),
	"backup cancel --job":   oneOf("backup", "verify", "prune", "extract"),
	"dataset pack --format": oneOf("webdataset", "erofs"),
	"KEY=VALUE":             completeClassSetting,
	"lifecycle --disk":      oneOf("ssd", "hdd"),
	"cluster --min-copies":  oneOf("1", "2", "3"),
	"volume --min-copies":   oneOf("1", "2", "3"),
}

// completerOf returns the completer of a parameter, or of a flag with its dashes. If it returns nil, the shell offers local files.
func completerOf(cmd *cobra.Command, word string) completer {
	for c := cmd; c != nil; c = c.Parent() {
		if complete, ok := completers[strings.TrimSpace(subcommandOf(c)+" "+word)]; ok {
			return complete
		}
	}
	takesClass := strings.Contains(cmd.Use, "KEY=VALUE")
	for _, k := range classKeys {
		if takesClass && word == "--"+flagName(k.key) {
			return oneOf(strings.Fields(k.values)...)
		}
	}
	return nil
}

// completeValues makes the shell complete the values in completers. It registers them only
// when the shell asks, because cobra keeps the flags that have one in a global table.
func completeValues(root *cobra.Command) {
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		if cmd.Name() == cobra.ShellCompRequestCmd {
			registerCompleters(root)
		}
	}
}

func registerCompleters(cmd *cobra.Command) {
	if len(parameters(cmd)) > 0 && cmd.ValidArgsFunction == nil {
		cmd.ValidArgsFunction = completeArgument
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		complete := completerOf(cmd, "--"+f.Name)
		if complete == nil {
			return
		}
		// It fails only for a flag that has a function already.
		_ = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			earlier := ""
			if f.Value.Type() == "stringSlice" {
				earlier = typed[:strings.LastIndex(typed, ",")+1]
			}
			words, directive := complete.matches(cmd, typed[len(earlier):])
			return withPrefix(earlier, words), directive
		})
	})
	for _, sub := range cmd.Commands() {
		registerCompleters(sub)
	}
}

func completeArgument(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	params := parameters(cmd)
	if len(args) >= len(params) && !strings.Contains(params[len(params)-1], "...") {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	param := params[min(len(args), len(params)-1)]
	complete := completerOf(cmd, strings.Trim(param, "[.]"))
	if complete == nil {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return complete.matches(cmd, typed)
}

// plainWord matches the words that mean nothing to a shell, a terminal or cobra's protocol.
var plainWord = regexp.MustCompile(`^[\w/][\w/.=+-]*$`)

// matches returns the plain words that begin with typed, in order and without duplicates.
func (complete completer) matches(cmd *cobra.Command, typed string) ([]string, cobra.ShellCompDirective) {
	words, directive := complete(cmd, typed)
	words = slices.DeleteFunc(words, func(w string) bool { return !strings.HasPrefix(w, typed) || !plainWord.MatchString(w) })
	slices.Sort(words)
	return slices.Compact(words), directive
}

func withPrefix[T ~string](prefix string, values []T) (words []string) {
	for _, v := range values {
		words = append(words, prefix+string(v))
	}
	return words
}

func oneOf[T ~string](values ...T) completer {
	return func(*cobra.Command, string) ([]string, cobra.ShellCompDirective) {
		return withPrefix("", values), cobra.ShellCompDirectiveNoFileComp
	}
}

func completeProblemKind(*cobra.Command, string) (words []string, _ cobra.ShellCompDirective) {
	for _, d := range problem.Descriptions() {
		words = append(words, string(d.Kind))
	}
	return words, cobra.ShellCompDirectiveNoFileComp
}

// completeClassSetting offers the keys of a class, and then the values of the key that was typed.
func completeClassSetting(_ *cobra.Command, typed string) (keys []string, _ cobra.ShellCompDirective) {
	for _, k := range classKeys {
		if strings.HasPrefix(typed, k.key+"=") {
			return withPrefix(k.key+"=", strings.Fields(k.values)), cobra.ShellCompDirectiveNoFileComp
		}
		keys = append(keys, k.key+"=")
	}
	return keys, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// completePath offers the roots of the volumes. If none matches, the shell offers local files,
// because some commands also take a path in a mount.
func completePath(cmd *cobra.Command, _ string) ([]string, cobra.ShellCompDirective) {
	return withPrefix("/", askServer(cmd, volumesIn(registry.VolumeLive))), cobra.ShellCompDirectiveNoSpace
}

// A nameQuery asks the server for names. A failure only shortens its result.
type nameQuery func(context.Context, *api.Client) []string

// completionTimeout is how long the shell may wait for the server. Tests change it.
var completionTimeout = time.Second

func askServer(cmd *cobra.Command, query nameQuery) []string {
	client, err := dialNode(cmd)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	return query(api.AllowPartial(ctx, func(string) {}), client)
}

// completeVolume offers the volumes in a state, as main or, after a slash, as /main.
func completeVolume(state registry.VolumeState) completer {
	return func(cmd *cobra.Command, typed string) ([]string, cobra.ShellCompDirective) {
		names := askServer(cmd, volumesIn(state))
		if strings.HasPrefix(typed, "/") {
			names = withPrefix("/", names)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func volumesIn(state registry.VolumeState) nameQuery {
	return func(ctx context.Context, c *api.Client) (names []string) {
		all, _ := c.Volumes(ctx)
		for _, v := range all {
			if v.State == state.String() {
				names = append(names, v.Name)
			}
		}
		return names
	}
}

// fromNodes offers a property of each node that has not been removed.
func fromNodes(property func(member.NodeStatus) string) completer {
	query := func(ctx context.Context, c *api.Client) (names []string) {
		st, _ := c.Status(ctx)
		for _, n := range st.Cluster.Nodes {
			if n.State != registry.NodeRemoved.String() {
				names = append(names, property(n))
			}
		}
		return names
	}
	return func(cmd *cobra.Command, _ string) ([]string, cobra.ShellCompDirective) {
		return askServer(cmd, query), cobra.ShellCompDirectiveNoFileComp
	}
}

func nodeName(n member.NodeStatus) string { return string(n.ID) }
func poolName(n member.NodeStatus) string { return registry.PoolTitle(n.Pool) }
