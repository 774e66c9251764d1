package cluster

import "slices"

// OldVersions says who may read the files of a tree in a snapshot once they differ from the live files.
// Its numbers are stored.
type OldVersions uint8

// The settings.
const (
	InheritedVersions OldVersions = iota // as in the directory above; private at a volume's root
	PrivateVersions                      // only the owner and root
	SharedVersions                       // whom the preserved permissions admit, and the present ones while the file exists
)

var oldVersionsNames = []string{"inherit", "private", "shared"}

// String returns "inherit", "private" or "shared".
func (o OldVersions) String() string { return oldVersionsNames[o] }

// ParseOldVersions parses the result of String. It fails with EINVAL.
func ParseOldVersions(s string) (OldVersions, error) {
	i := slices.Index(oldVersionsNames, s)
	if i < 0 {
		return 0, EINVAL.Errorf("old_versions is %q: it must be inherit, private or shared", s)
	}
	return OldVersions(i), nil
}
