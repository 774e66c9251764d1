package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/internal/parse"
)

// useConfigSyntax makes the duration, boolean and integer flags of cmd and its
// subcommands accept the same values as the configuration file.
func useConfigSyntax(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if _, hasOwnSyntax := f.Value.(spelledValue); hasOwnSyntax {
			return
		}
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

func (f parsedFlag[T]) sameValue(a, b string) bool { return parseAlike(f.parse, a, b) }

// flagText returns the value of a flag, or "" if cmd does not have the flag.
func flagText(cmd *cobra.Command, name string) string {
	if f := cmd.Flag(name); f != nil {
		return f.Value.String()
	}
	return ""
}

// ifChanged returns value if the flag was given, and otherwise nil.
func ifChanged[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}

// addUserFlags adds --uid and --gid, which default to the ids of this process. Their help names no number,
// because the generated manual must not depend on the user who builds it.
func addUserFlags(flags *pflag.FlagSet, uid, gid *uint32) {
	flags.Uint32Var(uid, "uid", uint32(os.Getuid()), "user ID to send to the server")
	flags.Uint32Var(gid, "gid", uint32(os.Getgid()), "group ID to send to the server")
	flags.Lookup("uid").DefValue = "yours"
	flags.Lookup("gid").DefValue = "yours"
}

func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// readInput passes read the file that a flag names, or standard input for "-".
func readInput[T any](cmd *cobra.Command, file string, read func(name string, r io.Reader) (T, error)) (result T, _ error) {
	if file == "-" {
		return read("standard input", cmd.InOrStdin())
	}
	f, err := os.Open(file)
	if err != nil {
		return result, err
	}
	defer f.Close()
	return read(file, f)
}

// readUpTo returns a function for readInput that reads at most limit bytes.
func readUpTo(limit int64) func(string, io.Reader) ([]byte, error) {
	return func(_ string, r io.Reader) ([]byte, error) { return io.ReadAll(io.LimitReader(r, limit)) }
}

// An optionalFlag sets a pointer that is nil without the flag.
type optionalFlag[T comparable] struct {
	value **T
	unit  string
	parse func(string) (T, error)
}

func optional[T comparable](value **T, unit string, parse func(string) (T, error)) optionalFlag[T] {
	return optionalFlag[T]{value, unit, parse}
}

func (optionalFlag[T]) String() string { return "" }
func (f optionalFlag[T]) Type() string { return f.unit }

func (f optionalFlag[T]) sameValue(a, b string) bool { return parseAlike(f.parse, a, b) }

func (f optionalFlag[T]) Set(text string) error {
	v, err := f.parse(text)
	*f.value = &v
	return err
}
