package cli

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/internal/parse"
)

// useConfigSyntax makes the duration, boolean and integer flags of cmd and its
// subcommands accept the same values as the configuration file.
func useConfigSyntax(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "duration":
			f.Value = parsedFlag[time.Duration]{f.Value, parse.Duration}
			if f.DefValue == "0s" {
				f.DefValue = "0" // keeps "(default 0s)" out of the help
			}
		case "bool":
			f.Value = parsedFlag[bool]{f.Value, parse.Bool}
		case "int", "int64", "uint8", "uint16", "uint32": // a uint64 can exceed parse.Int
			f.Value = parsedFlag[int64]{f.Value, parse.Int}
		}
	}
	cmd.Flags().VisitAll(wrap)
	cmd.PersistentFlags().VisitAll(wrap)
	for _, sub := range cmd.Commands() {
		useConfigSyntax(sub)
	}
}

// A parsedFlag converts its input to the canonical form that pflag accepts.
type parsedFlag[T time.Duration | bool | int64] struct {
	pflag.Value
	parse func(string) (T, error)
}

func (f parsedFlag[T]) Set(text string) error {
	v, err := f.parse(text)
	if err != nil {
		return err
	}
	if f.Value.Set(fmt.Sprint(v)) != nil {
		return errors.New("out of range")
	}
	return nil
}
