package lifecycle

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/internal/parse"
)

// A Setting is a field of a Rule as text, for flags and cluster files.
type Setting struct {
	Key, Help string
	Bool      bool
	Text      bool               // any string, as opposed to a number or keyword
	Value     string             // empty if it is off
	Set       func(string) error // "none" turns it off
}

// Settings returns the fields of r other than Match.
func (r *Rule) Settings() []Setting {
	return []Setting{
		setting("keep", "keep the newest `N` finished entries and delete the others", &r.Keep, parse.Int, formatInt),
		age("delete_after", "delete entries at this `age`, except those to keep", &r.DeleteAfter),
		toggle("by_name", "take the entry with the highest number in its name for the newest", &r.ByName),
		toggle("any_size", "let smaller entries replace larger ones", &r.AnySize),
		text("marker", "an entry is finished only if it contains this `file`", &r.Marker),
		age("settle", "an entry is finished only if it is unchanged for this `duration` (default 5m)", &r.Settle),
		text("ec", "erasure-code entries as `K+M`", &r.Code),
		age("ec_after", "erasure-code at this `age`", &r.CodeAfter),
		text("disk", "move entries to this disk `class`", &r.Disk),
		age("disk_after", "move to the disk class at this `age`", &r.DiskAfter),
		text("remote", "move the data of entries to the remote with this `name`", &r.Remote),
		age("remote_after", "move to the remote at this `age`", &r.RemoteAfter),
		text("copy_to", "copy finished entries to this `location`: s3://BUCKET/PREFIX or REMOTE:PREFIX", &r.CopyTo),
		age("purge_after", "delete files at any depth that were not read or changed for this `age`; excludes the settings above", &r.PurgeAfter),
		r.trashSetting(),
		setting("brake", "wait for confirmation before a pass deletes more than this `percentage` of the tree (default 50; 100 never waits)",
			&r.Brake, parse.Int, formatInt),
	}
}

// trashSetting differs from the other ages, because none is not its default.
func (r *Rule) trashSetting() Setting {
	s := age("trash", "keep what the rule deletes in the trash for this `duration`, or none, or default: volumes.keep_removed", &r.Trash)
	if r.NoTrash && r.Trash == 0 {
		s.Value = "none"
	}
	setAge := s.Set
	s.Set = func(text string) error {
		if text == "default" {
			r.Trash, r.NoTrash = 0, false
			return nil
		}
		err := setAge(text)
		r.NoTrash = r.Trash == 0
		return err
	}
	return s
}

// Describe returns the settings that are on, as KEY=VALUE.
func (r *Rule) Describe() string {
	var pairs []string
	for _, s := range r.Settings() {
		if s.Value != "" {
			pairs = append(pairs, s.Key+"="+s.Value)
		}
	}
	return strings.Join(pairs, " ")
}

func setting[T comparable](key, help string, field *T, read func(string) (T, error), format func(T) string) Setting {
	var off T
	s := Setting{Key: key, Help: help, Set: func(text string) (err error) {
		if *field = off; text != "none" {
			*field, err = read(text)
		}
		return err
	}}
	if *field != off {
		s.Value = format(*field)
	}
	return s
}

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

func age(key, help string, field *time.Duration) Setting {
	return setting(key, help, field, parse.Duration, parse.FormatAge)
}

func toggle(key, help string, field *bool) Setting {
	s := setting(key, help, field, parse.Bool, strconv.FormatBool)
	s.Bool = true
	return s
}

// text rejects an empty value, so that an unset shell variable cannot drop a marker or a copy.
func text(key, help string, field *string) Setting {
	s := setting(key, help, field, func(v string) (string, error) {
		if v == "" {
			return "", fmt.Errorf("empty value: write none to turn %s off", key)
		}
		return v, nil
	}, strings.Clone)
	s.Text = true
	return s
}
