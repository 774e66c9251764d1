// Command manual writes the man pages and shell completions below the share directory
// that its first argument names. The second is the version.
package main

import (
	"errors"
	"log"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: manual SHARE VERSION")
	}
	if err := write(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func write(share, version string) error {
	man, bash, zsh, fish := share+"/man/man1", share+"/bash-completion/completions", share+"/zsh/site-functions", share+"/fish/vendor_completions.d"
	for _, dir := range []string{man, bash, zsh, fish} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	root := cli.Root(version)
	toMarkdown(root, map[*pflag.Flag]bool{})
	return errors.Join(
		root.GenBashCompletionFileV2(bash+"/hawser", true),
		root.GenZshCompletionFile(zsh+"/_hawser"),
		root.GenFishCompletionFile(fish+"/hawser.fish", true),
		doc.GenManTree(root, &doc.GenManHeader{Source: "Hawser " + version, Manual: "Hawser Manual"}, man),
	)
}

// toMarkdown converts the help texts, which cobra/doc reads as Markdown. Their tables
// would otherwise be reflowed, and their wildcards would become emphasis.
func toMarkdown(cmd *cobra.Command, done map[*pflag.Flag]bool) {
	cmd.DisableAutoGenTag = true
	paragraphs := strings.Split(cmd.Long, "\n\n")
	for i, p := range paragraphs {
		if strings.Contains(p, "  ") || strings.Contains(p, "\t") {
			paragraphs[i] = "```\n" + p + "\n```"
		} else {
			paragraphs[i] = escape(p)
		}
	}
	cmd.Long = strings.Join(paragraphs, "\n\n")
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !done[f] {
			f.Usage, done[f] = escape(f.Usage), true
		}
	})
	for _, sub := range cmd.Commands() {
		toMarkdown(sub, done)
	}
}

var markup = strings.NewReplacer(`\`, `\\`, "*", `\*`, "_", `\_`, "<", `\<`, "[", `\[`)

// escape protects the text outside code spans.
func escape(text string) string {
	parts := strings.Split(text, "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = markup.Replace(parts[i])
	}
	return strings.Join(parts, "`")
}
