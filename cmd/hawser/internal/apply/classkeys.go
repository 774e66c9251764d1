package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
)

// A classKey maps a key of `hawser class set` to a field of api.Class.
type classKey struct {
	name string
	get  func(*api.Class) string
	set  func(*api.Class, string) error
}

var classKeys = []classKey{
	stringKey("consistency", "", parseConsistency, func(c *api.Class) *string { return &c.Consistency }),
	{"copies", func(c *api.Class) string { return fmt.Sprint(c.Copies) }, setCopies},
	{"min_copies", func(c *api.Class) string { return copyCounts[explicitMinCopies(c)] }, setMinCopies},
	stringKey("ec", "none", canonical(cluster.ParseCode), func(c *api.Class) *string { return &c.Code }),
	stringKey("disk", "any", canonical(cluster.ParseDiskClass), func(c *api.Class) *string { return &c.Disk }),
	stringKey("unit", "none", canonical(cluster.ParseStripeUnit), func(c *api.Class) *string { return &c.Unit }),
	stringKey("readahead", "adaptive", canonical(cluster.ParseReadAhead), func(c *api.Class) *string { return &c.ReadAhead }),
	stringKey("old_versions", "inherit", canonical(cluster.ParseOldVersions), func(c *api.Class) *string { return &c.OldVersions }),
	stringKey("remote", "none", parseRemoteName, func(c *api.Class) *string { return &c.Remote }),
	stringKey("remote_after", "default", parseRemoteAfter, func(c *api.Class) *string { return &c.RemoteAfter }),
}

// stringKey describes a string field. omitted is its value if the server leaves it empty.
func stringKey(name, omitted string, parse func(string) (string, error), field func(*api.Class) *string) classKey {
	return classKey{
		name: name,
		get:  func(c *api.Class) string { return cmp.Or(*field(c), omitted) },
		set: func(c *api.Class, text string) (err error) {
			*field(c), err = parse(text)
			return err
		},
	}
}

// canonical makes parse accept any letter case, and any spelling of a size.
func canonical[T fmt.Stringer](parse func(string) (T, error)) func(string) (string, error) {
	return func(text string) (string, error) {
		text = strings.ToLower(text)
		if size, err := conf.ParseSize(text); err == nil {
			text = size.String()
		}
		v, err := parse(text)
		return v.String(), err
	}
}

func parseConsistency(text string) (string, error) {
	if text = strings.ToLower(text); text != "strict" && text != "relaxed" {
		return "", errors.New("must be strict or relaxed")
	}
	return text, nil
}

func parseRemoteName(text string) (string, error) {
	if text == "" {
		return "", errors.New("must be the name of a remote, or none")
	}
	return text, nil
}

func parseRemoteAfter(text string) (string, error) {
	after, err := api.ParseRemoteAfter(strings.ToLower(text))
	return after.String(), err
}

var copyCounts = []string{"default", "1", "2", "3"}

func setCopies(c *api.Class, text string) error {
	n := slices.Index(copyCounts, text)
	if n < 1 {
		return errors.New("must be 1, 2 or 3")
	}
	c.Copies = uint8(n)
	return nil
}

func setMinCopies(c *api.Class, text string) error {
	n := slices.Index(copyCounts, strings.ToLower(text))
	if n < 0 {
		return errors.New("must be 1, 2, 3 or default")
	}
	c.MinCopies = new(uint8(n))
	return nil
}

// explicitMinCopies returns 0 for the default.
func explicitMinCopies(c *api.Class) uint8 { return *cmp.Or(c.MinCopies, new(uint8)) }

func withClassKeys(keys ...string) []string {
	for _, k := range classKeys {
		keys = append(keys, k.name)
	}
	return keys
}

// overlayClass returns c with the values that e gives.
func overlayClass(e *entry, c api.Class) api.Class {
	for _, k := range classKeys {
		c = value(e, k.name, c, func(text string) (api.Class, error) {
			err := k.set(&c, text)
			return c, err
		})
	}
	return c
}

func classRecord(c api.Class) (r record) {
	for _, k := range classKeys {
		if k.name != "old_versions" || c.OldVersions != "" { // only the top of a tree has it
			r = append(r, plain(k.name, k.get(&c)))
		}
	}
	return r
}

// DiffClasses returns the values that differ, as KEY=VALUE pairs.
func DiffClasses(old, next api.Class) (from, to string) {
	var before, after record
	for _, k := range classKeys {
		if a, b := k.get(&old), k.get(&next); a != b {
			before, after = append(before, plain(k.name, a)), append(after, plain(k.name, b))
		}
	}
	return before.String(), after.String()
}
