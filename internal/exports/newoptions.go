package exports

import (
	"slices"
	"strings"
)

// level8Options are the options that release 0.4 cannot parse. That includes the forms that only
// restate a default, because rules are stored as they were written.
var level8Options = []string{
	"self_service", "no_self_service", "audit", "total_bandwidth", "total_ops", "total_user_bandwidth", "total_user_ops",
}

// level9Options are the options that release 0.5 cannot parse.
var level9Options = []string{"silly_rename", "no_silly_rename"}

// Level8Option returns the name of r's first option that needs feature level 8, or "".
func (r Rule) Level8Option() string { return r.firstOption(level8Options) }

// Level9Option is Level8Option for feature level 9.
func (r Rule) Level9Option() string { return r.firstOption(level9Options) }

func (r Rule) firstOption(names []string) string {
	for option := range strings.SplitSeq(r.written, ",") {
		name, _, _ := strings.Cut(option, "=")
		if slices.Contains(names, name) {
			return name
		}
	}
	return ""
}
