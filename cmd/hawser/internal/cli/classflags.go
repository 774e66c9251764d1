package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
)

// classKeys are the settings of a class. Each can be given as KEY=VALUE or as a flag. The shell offers their values.
var classKeys = []struct{ key, usage, values string }{
	{"consistency", "strict, or relaxed (reads of an open file may be 2 s behind)", "strict relaxed"},
	{"copies", "number of replicas of file data, 1 to 3", "1 2 3"},
	{"min_copies", "fewest copies to acknowledge a write with while disks are unavailable", "default 1 2 3"},
	{"ec", "erasure code, such as 4+2, or none", "none 2+1 4+2 8+3"},
	{"disk", "the only disk type to use: ssd, hdd or any", "any ssd hdd"},
	{"unit", "stripe unit: 1MiB to 16MiB, or none", "none 1MiB 2MiB 4MiB 8MiB 16MiB"},
	{"readahead", "adaptive, none, or a fixed window of 1MiB to 64MiB", "adaptive none 1MiB 2MiB 4MiB 8MiB 16MiB 32MiB 64MiB"},
	{"old_versions", "who reads changed files in snapshots: private, shared or inherit", "inherit private shared"},
	{"remote", "remote for the data of cold files, or none", "none"},
	{"remote_after", "time without a change that makes a file cold, or default", "default"},
}

// addClassFlags adds a flag for each setting that cmd has none for.
func addClassFlags(cmd *cobra.Command) {
	for _, k := range classKeys {
		if cmd.Flags().Lookup(flagName(k.key)) == nil {
			cmd.Flags().String(flagName(k.key), "", k.usage)
		}
	}
}

// classSettings returns words, and KEY=VALUE for each class flag that was passed.
func classSettings(cmd *cobra.Command, words []string) ([]string, error) {
	settings := slices.Clone(words)
	for _, k := range classKeys {
		f := cmd.Flags().Lookup(flagName(k.key))
		if !f.Changed || k.key == "min_copies" && f.Value.Type() == "uint8" && f.Value.String() == "0" {
			continue
		}
		if slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(strings.ToLower(w), k.key+"=") }) {
			return nil, fmt.Errorf("%s is given twice: use either --%s or %[1]s=", k.key, f.Name)
		}
		settings = append(settings, k.key+"="+f.Value.String())
	}
	return settings, nil
}

// newVolumeFlags adds the flags for the class of a new volume, and returns a function that
// combines them with KEY=VALUE arguments.
func newVolumeFlags(cmd *cobra.Command) func(words []string) (api.Class, error) {
	consistency := cmd.Flags().String("consistency", "strict", classKeys[0].usage)
	copies := cmd.Flags().Uint8("copies", 3, classKeys[1].usage)
	minimum := cmd.Flags().Uint8("min-copies", 0, classKeys[2].usage+" (default 2; 1 with --copies 1 or a single disk)")
	addClassFlags(cmd)
	return func(words []string) (class api.Class, err error) {
		switch {
		case *consistency != "strict" && *consistency != "relaxed":
			return class, fmt.Errorf("--consistency is %q: use strict or relaxed", *consistency)
		case *copies < 1 || *copies > 3:
			return class, fmt.Errorf("--copies is %d: it must be 1, 2 or 3", *copies)
		case *minimum > *copies:
			return class, fmt.Errorf("--min-copies is %d: it must not be more than --copies (%d)", *minimum, *copies)
		}
		if words, err = classSettings(cmd, words); err == nil {
			class, err = parseClass("", words)
		}
		class.Consistency, class.Copies = cmp.Or(class.Consistency, *consistency), cmp.Or(class.Copies, *copies)
		return class, err
	}
}

// parseClass reads "consistency=relaxed copies=2 ec=4+2".
func parseClass(path string, words []string) (api.Class, error) {
	class := api.Class{FilePath: api.NewFilePath(path)}
	for _, w := range words {
		key, value, ok := strings.Cut(strings.ToLower(w), "=")
		switch {
		case !ok:
			return class, fmt.Errorf("%q is not KEY=VALUE: write consistency=strict|relaxed, copies=1|2|3, min_copies=default|1|2|3, ec=none|K+M, disk=any|ssd|hdd, remote=none|NAME, unit=none|1MiB|...|16MiB or readahead=adaptive|none|1MiB|...|64MiB", w)
		case key == "consistency":
			if value != "strict" && value != "relaxed" {
				return class, fmt.Errorf("consistency is %q: it must be strict or relaxed", value)
			}
			class.Consistency = value
		case key == "copies":
			n, err := strconv.ParseUint(value, 10, 8)
			if err != nil || n < 1 || n > 3 {
				return class, fmt.Errorf("copies is %q: it must be 1, 2 or 3", value)
			}
			class.Copies = uint8(n)
		case key == "min_copies":
			n := slices.Index([]string{"default", "1", "2", "3"}, value)
			if n < 0 {
				return class, fmt.Errorf("min_copies is %q: it must be 1, 2, 3 or default", value)
			}
			class.MinCopies = new(uint8(n))
		case key == "ec":
			code, err := cluster.ParseCode(value)
			if err != nil {
				return class, err
			}
			class.Code = code.String()
		case key == "disk":
			disk, err := cluster.ParseDiskClass(value)
			if err != nil {
				return class, err
			}
			class.Disk = disk.String()
		case key == "unit":
			if size, err := conf.ParseSize(value); err == nil {
				value = size.String()
			} else if value != "none" {
				return class, fmt.Errorf("unit: %w", err)
			}
			unit, err := cluster.ParseStripeUnit(value)
			if err != nil {
				return class, err
			}
			class.Unit = unit.String()
		case key == "readahead":
			if size, err := conf.ParseSize(value); err == nil {
				value = size.String()
			}
			ahead, err := cluster.ParseReadAhead(value)
			if err != nil {
				return class, err
			}
			class.ReadAhead = ahead.String()
		case key == "old_versions":
			if _, err := cluster.ParseOldVersions(value); err != nil {
				return class, err
			}
			class.OldVersions = value
		case key == "remote":
			if _, class.Remote, _ = strings.Cut(w, "="); value == "" { // a name keeps its case
				return class, errors.New("remote is empty: it must be a name from `hawser remote list`, or none")
			}
		case key == "remote_after":
			after, err := api.ParseRemoteAfter(value)
			if err != nil {
				return class, err
			}
			class.RemoteAfter = after.String()
		default:
			return class, fmt.Errorf("unknown class key %q: use consistency, copies, min_copies, ec, disk, unit, readahead, old_versions, remote or remote_after", key)
		}
	}
	return class, nil
}
