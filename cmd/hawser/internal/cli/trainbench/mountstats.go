package trainbench

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// callCounter returns a function that reads the NFS calls, by operation, that all
// processes have made on dir's mount. That function returns nil if they are unknown.
func callCounter(dir string) func() map[string]uint64 {
	dir, pathErr := filepath.Abs(dir)
	if pathErr == nil {
		dir, pathErr = filepath.EvalSymlinks(dir)
	}
	return func() map[string]uint64 {
		stats, err := os.ReadFile("/proc/self/mountstats")
		if pathErr != nil || err != nil {
			return nil
		}
		return parseCalls(string(stats), dir)
	}
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parseCalls returns the counters of the innermost mount that contains dir.
func parseCalls(stats, dir string) (calls map[string]uint64) {
	longest, selected := 0, false
	for line := range strings.Lines(stats) {
		if _, rest, ok := strings.Cut(line, " mounted on "); ok {
			mount, _, _ := strings.Cut(rest, " ")
			mount = strings.TrimSuffix(mountEscapes.Replace(mount), "/") + "/"
			if selected = len(mount) >= longest && strings.HasPrefix(dir+"/", mount); selected {
				longest, calls = len(mount), nil
			}
			continue
		}
		switch fields := strings.Fields(line); {
		case !selected || len(fields) < 2:
		case fields[0] == "per-op":
			calls = map[string]uint64{}
		case calls != nil:
			if n, err := strconv.ParseUint(fields[1], 10, 64); err == nil {
				calls[strings.TrimSuffix(fields[0], ":")] += n
			}
		}
	}
	return calls
}
