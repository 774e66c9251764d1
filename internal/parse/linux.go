package parse

import (
	"fmt"
	"strings"
)

// LinuxSince reports whether a kernel release, as `uname -r` prints it, has the NFS client of Linux major.minor or a later one.
// The kernel of RHEL 8 is always 4.18, but its NFS client has what Linux 5.3 has since build 240, in RHEL 8.3.
func LinuxSince(release string, major, minor int) bool {
	var hasMajor, hasMinor, patch, build int
	_, _ = fmt.Sscanf(release, "%d.%d.%d-%d", &hasMajor, &hasMinor, &patch, &build) // missing numbers stay 0
	if hasMajor == 4 && hasMinor == 18 && build >= 240 && strings.Contains(release, ".el8") {
		hasMajor, hasMinor = 5, 3
	}
	return hasMajor > major || hasMajor == major && hasMinor >= minor
}
