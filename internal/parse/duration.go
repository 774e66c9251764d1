package parse

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

var commaInNumber = regexp.MustCompile(`\d,\d`)

// Duration reads a Go duration, extended with days, weeks, spelled-out units and
// spaces: 14d, 10min, "1 hour 30 minutes". Only zero needs no unit.
func Duration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	if commaInNumber.MatchString(s) {
		return 0, errDecimalComma
	}
	errSyntax := errors.New("must be a duration such as 500ms, 30s, 10min, 1h or 14d")
	total := new(big.Rat)
	for more := true; more; more = s != "" {
		n, rest, err := cutNumber(s, errSyntax)
		if err != nil || n.Sign() < 0 {
			return 0, errSyntax
		}
		if rest == "" {
			if n.Sign() == 0 {
				break
			}
			return 0, fmt.Errorf("missing unit: %w", errSyntax)
		}
		s = strings.TrimLeftFunc(rest, unicode.IsLetter)
		name := strings.TrimSuffix(rest, s)
		if name == "M" {
			return 0, errors.New("ambiguous unit M: use min for minutes, or give months in days")
		}
		unit := timeUnit(name)
		if unit == 0 {
			return 0, errSyntax
		}
		total.Add(total, n.Mul(n, big.NewRat(int64(unit), 1)))
		s = strings.TrimSpace(s)
	}
	if ns := truncate(total); ns.IsInt64() {
		return time.Duration(ns.Int64()), nil
	}
	return 0, errRange
}

// timeUnit returns 0 for an unknown name. Months and years have no fixed length.
func timeUnit(name string) time.Duration {
	switch strings.ToLower(name) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs", "usec":
		return time.Microsecond
	case "ms", "msec", "msecs", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "wk", "week", "weeks":
		return 7 * 24 * time.Hour
	}
	return 0
}

// FormatDuration writes d as a user would: 7d rather than 168h0m0s, and 1h30m rather than 1h30m0s.
func FormatDuration(d time.Duration) string {
	if day := 24 * time.Hour; d != 0 && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}

// FormatAge writes d in the largest of days, hours and minutes that is exact: 90m where
// FormatDuration writes 1h30m. Lifecycle rules and classes have always shown their ages so,
// also in JSON.
func FormatAge(d time.Duration) string {
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute} {
		if d%unit == 0 {
			return fmt.Sprintf("%d%c", d/unit, "dhm"[i])
		}
	}
	return d.String()
}

// DurationLimit reads a duration, or "none" as 0.
func DurationLimit(s string) (time.Duration, error) {
	if strings.EqualFold(s, "none") {
		return 0, nil
	}
	d, err := Duration(s)
	if err == nil && d < time.Second {
		return 0, errors.New("must be at least 1s, or none for no limit")
	}
	return d, err
}
