package parse

import (
	"errors"
	"strings"
)

// SizeLimit reads a positive size, or "none" as 0.
func SizeLimit(s string) (uint64, error) { return limit(s, Size) }

// CountLimit reads a positive whole number, or "none" as 0.
func CountLimit(s string) (uint64, error) { return limit(s, Int) }

func limit[T int64 | uint64](s string, parse func(string) (T, error)) (uint64, error) {
	if strings.EqualFold(s, "none") {
		return 0, nil
	}
	n, err := parse(s)
	if err == nil && n < 1 {
		return 0, errors.New("must be at least 1, or none for no limit")
	}
	return uint64(n), err
}
