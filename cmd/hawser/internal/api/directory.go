package api

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/parse"
)

// Permissions are the mode and the owners of a directory.
type Permissions struct {
	Mode uint32 `json:"mode"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
}

// A Directory describes an existing directory.
type Directory struct {
	Permissions
	Empty  bool `json:"empty"`
	Sealed bool `json:"sealed"`
	// DefaultACL is the POSIX default ACL in the form of FormatACL, or empty.
	DefaultACL string `json:"default_acl,omitempty"`
	NFS4ACL    bool   `json:"nfs4_acl,omitempty"`
	// Shared means that the NFSv4 ACL grants rights that the mode does not show.
	Shared bool `json:"shared,omitempty"`
}

// A DirectoryRequest creates a directory, or sets its permissions.
type DirectoryRequest struct {
	FilePath
	Permissions
	// Only SetPermissions uses these. DefaultACL has the form of ParseACL, and stays if it is empty.
	// Unshare limits an NFSv4 ACL to the mode, also if the mode stays.
	DefaultACL string `json:"default_acl,omitempty"`
	Unshare    bool   `json:"unshare,omitempty"`
}

// NoACL is the text of an ACL without entries.
const NoACL = "none"

// aclTags has the tags of each kind of entry, without and with a name.
var aclTags = []struct {
	word         string
	plain, named acl.POSIXTag
	resolve      func(string) (uint32, error)
}{
	{"user", acl.POSIXOwner, acl.POSIXUser, parse.User},
	{"group", acl.POSIXOwningGroup, acl.POSIXGroup, parse.Group},
	{word: "mask", plain: acl.POSIXMask},
	{word: "other", plain: acl.POSIXOthers},
}

var aclEntry = regexp.MustCompile(`^(u|user|g|group|m|mask|o|other):([^:]*):([rwx-]{1,3})$`)

// ParseACL reads NoACL or a POSIX ACL in the notation of setfacl, and returns its canonical entries.
// An omitted mask limits nothing.
func ParseACL(text string) (list []acl.POSIXEntry, _ error) {
	if text == NoACL {
		return nil, nil
	}
	mask := acl.POSIXEntry{Tag: acl.POSIXMask}
	for word := range strings.SplitSeq(text, ",") {
		e, err := parseACLEntry(strings.TrimSpace(word))
		if err != nil {
			return nil, err
		}
		if e.Tag != acl.POSIXOwner && e.Tag != acl.POSIXOthers {
			mask.Bits |= e.Bits
		}
		list = append(list, e)
	}
	if !slices.ContainsFunc(list, func(e acl.POSIXEntry) bool { return e.Tag == acl.POSIXMask }) {
		list = append(list, mask)
	}
	p, err := acl.POSIX{Default: list}.Canonical()
	if err != nil && !errors.Is(err, acl.ErrTooLong) {
		err = errors.New("an ACL needs the entries user::, group:: and other::, and can have no entry twice")
	}
	return p.Default, err
}

func parseACLEntry(text string) (e acl.POSIXEntry, err error) {
	parts := aclEntry.FindStringSubmatch(text)
	for _, kind := range aclTags {
		if parts == nil || !strings.HasPrefix(kind.word, parts[1]) || parts[2] != "" && kind.resolve == nil {
			continue
		}
		e.Tag = kind.plain
		if parts[2] != "" {
			e.Tag = kind.named
			e.ID, err = kind.resolve(parts[2])
		}
		for bit, letter := range "xwr" {
			if strings.ContainsRune(parts[3], letter) {
				e.Bits |= 1 << bit
			}
		}
		return e, err
	}
	return e, fmt.Errorf("%.80q is no ACL entry such as group::rwx or user:1001:r-x", text)
}

// FormatACL is the inverse of ParseACL, but returns "" for an ACL without entries.
func FormatACL(list []acl.POSIXEntry) string {
	var words []string
	for _, e := range list {
		rights := fs.FileMode(e.Bits).String()[len("-rwxrwx"):]
		for _, kind := range aclTags {
			switch e.Tag {
			case kind.plain:
				words = append(words, kind.word+"::"+rights)
			case kind.named:
				words = append(words, fmt.Sprintf("%s:%d:%s", kind.word, e.ID, rights))
			}
		}
	}
	return strings.Join(words, ",")
}

// CheckDirectoryName returns an error if CreateDirectory would refuse a name.
func CheckDirectoryName(name string) error {
	if volume.CheckName(name) != cluster.OK || name == ".snapshot" {
		return cluster.EINVAL.Errorf("cannot create a directory named %.80q: the name is reserved, or longer than %d bytes", name, cluster.MaxName)
	}
	return nil
}

// A ClassCheck is a valid class in its canonical form.
type ClassCheck struct {
	Class   Class  `json:"class"`
	Problem string `json:"problem,omitempty"` // why the cluster would refuse to set it now
}
