package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/objstore/s3"
)

// maxKeyFile is how much of a key file is read, in bytes.
const maxKeyFile = 64 << 10

func keyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "key", Short: "Manage the keys that encrypt backups and cold data",
		Long: "Generate a key, keep its file outside the cluster, and add it. Then name it in `hawser remote set --key`\n" +
			"or `hawser backup create --key`. The cluster never shows a key again, and a restore elsewhere needs the file.",
		Example: "  hawser key generate vault.key\n  hawser key add vault vault.key",
	}
	cmd.AddCommand(keyGenerate(), keyAdd(), keyList(), keyRemove())
	return cmd
}

func keyGenerate() *cobra.Command {
	return withJSON(&cobra.Command{
		Use: "generate FILE", Short: "Write a new key to a file", Args: cobra.ExactArgs(1),
		Long:    "Write a new random key to FILE, which must not exist. This needs no server.",
		Example: "  hawser key generate vault.key",
		RunE: func(cmd *cobra.Command, args []string) error {
			key := objcrypt.GenerateKey()
			if err := writeKeyFile(args[0], key); err != nil {
				return err
			}
			result := struct {
				ID   string `json:"id"`
				File string `json:"file"`
			}{key.ID().String(), args[0]}
			return printResult(cmd, result, func(w io.Writer) {
				fmt.Fprintf(w, "wrote key %s to %s\nKeep a copy outside the cluster: nothing can restore an encrypted backup without it.\n", result.ID, quoteUnprintable(result.File))
			})
		},
	})
}

// writeKeyFile durably creates a file that only its owner can read.
func writeKeyFile(name string, key *objcrypt.Key) error {
	if name == "-" {
		return errors.New("give the name of a file: a key is never printed")
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists, and may hold a key that is in use: choose another name", name)
	} else if err != nil {
		return err
	}
	_, err = io.WriteString(f, key.File())
	if err = errors.Join(err, f.Sync(), f.Close(), fsync.Dir(filepath.Dir(name))); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}

func readKeyFile(cmd *cobra.Command, name string) (*objcrypt.Key, error) {
	if strings.HasPrefix(name, objcrypt.KeyPrefix) {
		return nil, errors.New("give the key's file, or - for standard input, and not the key itself")
	}
	text, err := readInput(cmd, name, readUpTo(maxKeyFile))
	if err != nil {
		return nil, err
	}
	key, err := objcrypt.ParseKey(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return key, nil
}

func keyAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME FILE", Short: "Give the cluster a key", Args: cobra.ExactArgs(2),
		Long:    "Store the key in FILE (- for standard input) on every node. Backups and cold data find their key by its\nid, so its name can differ between clusters.",
		Example: "  hawser key add vault vault.key",
	}
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (api.Key, error) {
		key, err := readKeyFile(cmd, c.args[1])
		if err != nil {
			return api.Key{}, err
		}
		return c.AddKey(ctx, api.KeyRequest{Name: c.args[0], Secret: key.Text()})
	}, func(w io.Writer, k api.Key) { fmt.Fprintf(w, "added key %s (%s)\n", k.Name, k.ID) })
}

func keyList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the keys", Args: cobra.NoArgs, Example: "  hawser key list"}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.Key, error) { return c.Keys(ctx) }, asTable(keyRows))
}

func keyRows(t io.Writer, keys []api.Key) {
	fmt.Fprintln(t, "NAME\tID\tREMOTES\tPROBLEM")
	for _, k := range keys {
		problem := ""
		if k.Lost {
			problem = "lost: add it again"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", k.Name, k.ID, cmp.Or(strings.Join(k.Remotes, ","), "-"), problem)
	}
}

func keyRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a key that nothing in the cluster uses", Args: cobra.ExactArgs(1),
		Long:    "Remove a key, unless a remote, a backup job, a standby, a restore or cold data uses it. That check reads\nthe records of all cold data.",
		Example: "  hawser key remove vault",
	}
	return report(cmd, noTimeout, func(ctx context.Context, c *call) (api.Key, error) {
		return c.RemoveKey(ctx, api.KeyRequest{Name: c.args[0]})
	}, func(w io.Writer, k api.Key) {
		fmt.Fprintf(w, "removed key %s (%s); keep its file in case a backup or an object needs it\n", k.Name, k.ID)
	})
}

// spareSecretFlags defines the flags that stand in for the secrets of stopped nodes.
func spareSecretFlags(cmd *cobra.Command, spare *offline.SpareSecrets) {
	cmd.Flags().Func("key-file", "`file` with a key of the cold data, if the nodes' copy is lost; may be repeated", func(name string) error {
		key, err := readKeyFile(cmd, name)
		if err == nil {
			spare.Keys = append(spare.Keys, key)
		}
		return err
	})
	allowRepeats(cmd, "key-file")
	cmd.Flags().Func("credentials-file", "`file` with the credentials of the remotes, if the nodes' copy is lost", func(name string) error {
		text, err := readInput(cmd, name, readUpTo(maxSettingsFile))
		if err != nil {
			return err
		}
		keys, err := s3.ParseKeys(text, "")
		spare.Credentials = registry.RemoteKeys(keys)
		return err
	})
}
