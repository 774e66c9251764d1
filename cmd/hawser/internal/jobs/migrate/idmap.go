package migrate

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// maxIDMapBytes bounds the text of a migration's two maps together, so that they fit the job's record.
const maxIDMapBytes = 40 << 10

// An IDMap gives the users, or the groups, of a source other ids. Its text is a list of FROM:TO and
// FIRST-LAST:TO, which is stored in JSON. The zero value changes nothing.
type IDMap struct {
	ranges []idRange // sorted and disjoint
	text   string
	digest uint64 // of the text
}

// An idRange maps first to target, and the ids up to last to the following ones.
type idRange struct{ first, last, target uint32 }

func (r idRange) String() string {
	if r.first == r.last {
		return fmt.Sprintf("%d:%d", r.first, r.target)
	}
	return fmt.Sprintf("%d-%d:%d", r.first, r.last, r.target)
}

func parseIDRange(text string) (idRange, error) {
	from, to, _ := strings.Cut(text, ":")
	first, last, isRange := strings.Cut(from, "-")
	if !isRange {
		last = first
	}
	var ids [3]uint32
	for i, number := range []string{first, last, to} {
		id, err := strconv.ParseUint(number, 10, 32)
		if err != nil {
			return idRange{}, cluster.EINVAL.Errorf("%q is not of the form FROM:TO or FIRST-LAST:TO, with numeric ids", text)
		}
		ids[i] = uint32(id)
	}
	r := idRange{ids[0], ids[1], ids[2]}
	if r.last < r.first || uint64(r.target)+uint64(r.last-r.first) >= math.MaxUint32 {
		return r, cluster.EINVAL.Errorf("the range %q is empty, or leads beyond the largest id", text)
	}
	return r, nil
}

// Add adds the ranges of a text, which commas or white space separate.
func (m *IDMap) Add(text string) error {
	items := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(items) == 0 {
		return cluster.EINVAL.Errorf("the map of ids is empty")
	}
	ranges := slices.Clone(m.ranges)
	for _, item := range items {
		r, err := parseIDRange(item)
		if err != nil {
			return err
		}
		ranges = append(ranges, r)
	}
	slices.SortFunc(ranges, func(a, b idRange) int { return cmp.Compare(a.first, b.first) })
	texts := make([]string, len(ranges))
	for i, r := range ranges {
		if i > 0 && r.first <= ranges[i-1].last {
			return cluster.EINVAL.Errorf("the id %d is mapped twice", r.first)
		}
		texts[i] = r.String()
	}
	m.ranges, m.text = ranges, strings.Join(texts, ",")
	m.digest = siphash.Hash(0, 0, []byte(m.text))
	return nil
}

// IsZero reports whether the map has no ranges.
func (m IDMap) IsZero() bool { return m.text == "" }

// String returns the map's text.
func (m IDMap) String() string { return m.text }

// MarshalText implements encoding.TextMarshaler.
func (m IDMap) MarshalText() ([]byte, error) { return []byte(m.text), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (m *IDMap) UnmarshalText(text []byte) error {
	*m = IDMap{}
	if len(text) == 0 {
		return nil
	}
	return m.Add(string(text))
}

// translate returns the id that a copy gets. An id without a range keeps its number. It is not ok if
// the map gives that number to another id, whose user would gain the rights of this one.
func (m *IDMap) translate(id uint32) (_ uint32, ok bool) {
	i, _ := slices.BinarySearchFunc(m.ranges, id, func(r idRange, id uint32) int { return cmp.Compare(r.last, id) })
	if i < len(m.ranges) && m.ranges[i].first <= id {
		return m.ranges[i].target + (id - m.ranges[i].first), true
	}
	return id, !slices.ContainsFunc(m.ranges, func(r idRange) bool { return id >= r.target && id-r.target <= r.last-r.first })
}

// IDMaps are the maps of a migration.
type IDMaps struct {
	Users  IDMap `json:"map_users,omitzero"`
	Groups IDMap `json:"map_groups,omitzero"`
}

// MapsIDs reports whether there is any map.
func (m *IDMaps) MapsIDs() bool { return !m.Users.IsZero() || !m.Groups.IsZero() }

// InheritIDMaps takes each map that is not set from the last pass. Otherwise a forgotten option would
// give all files back to their old ids.
func (m *IDMaps) InheritIDMaps(last IDMaps) error {
	if m.Users.IsZero() {
		m.Users = last.Users
	}
	if m.Groups.IsZero() {
		m.Groups = last.Groups
	}
	if len(m.Users.text)+len(m.Groups.text) > maxIDMapBytes {
		return cluster.EINVAL.Errorf("--map-users and --map-groups are limited to %d bytes together: use ranges", maxIDMapBytes)
	}
	return nil
}

// idDigest changes with either map. It is 0 without any.
func (m *IDMaps) idDigest() uint64 { return m.Users.digest ^ m.Groups.digest<<1 }

// hasOwnerOf reports whether a copy has the owner and the group that the maps give to an entry.
func (m *IDMaps) hasOwnerOf(a *cluster.Attr, e *source.Entry) bool {
	uid, _ := m.Users.translate(e.UID)
	gid, _ := m.Groups.translate(e.GID)
	return a.UID == uid && a.GID == gid
}

// ParentAttrs returns the attributes for the copies of the directories above a source.
func (m *IDMaps) ParentAttrs(parents []source.Parent) (attrs []cluster.SetAttr, _ error) {
	for _, p := range parents {
		uid, userErr := m.translateID(p.UID, false)
		gid, groupErr := m.translateID(p.GID, true)
		if err := cmp.Or(userErr, groupErr); err != nil {
			return nil, cluster.EINVAL.Errorf("a directory above the source cannot be copied: %v", err)
		}
		attrs = append(attrs, cluster.SetAttr{Mask: cluster.SetMode | cluster.SetUID | cluster.SetGID, Mode: p.Mode, UID: uid, GID: gid})
	}
	return attrs, nil
}

func (m *IDMaps) translateID(id uint32, group bool) (uint32, error) {
	ids, what := &m.Users, "user"
	if group {
		ids, what = &m.Groups, "group"
	}
	mapped, ok := ids.translate(id)
	if !ok {
		return id, &Finding{Failed, fmt.Sprintf("it names the %s %d, an id that --map-%ss gives to another %s: map it too", what, id, what, what)}
	}
	return mapped, nil
}
