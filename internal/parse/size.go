package parse

import (
	"errors"
	"math/big"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"
)

var (
	sizeUnit  = regexp.MustCompile(`(?i)^([kmgtpe]i?)?(b|bytes?)?$`)
	perSecond = regexp.MustCompile(`(?i)(\s*/\s*(s|sec|second)|ps)$`)
	bits      = regexp.MustCompile(`(?i)bits?$`)
	bitOrByte = regexp.MustCompile(`[KMGT]i?b$`)
)

// Size reads a number of bytes. K, M and G are powers of 1000, and Ki, Mi and Gi
// powers of 1024. The final B is optional.
func Size(s string) (uint64, error) {
	return size(s, errors.New("must be a size such as 512MiB or 10GB"))
}

func size(s string, errSyntax error) (uint64, error) {
	n, rest, err := cutNumber(s, errSyntax)
	if err != nil {
		return 0, err
	}
	unit := sizeUnit.FindStringSubmatch(rest)
	if unit == nil || n.Sign() < 0 {
		return 0, errSyntax
	}
	scale, err := humanize.ParseBytes("1" + unit[1])
	if err != nil {
		return 0, errSyntax
	}
	total := truncate(n.Mul(n, new(big.Rat).SetUint64(scale)))
	if !total.IsUint64() {
		return 0, errRange
	}
	return total.Uint64(), nil
}

// Rate reads a size with an optional /s, or a bit rate such as 1Gbit/s or 100Mbps.
// It returns bytes per second.
func Rate(s string) (uint64, error) {
	s = strings.TrimSpace(s)
	amount, divisor := perSecond.ReplaceAllString(s, ""), uint64(1)
	switch {
	case bits.MatchString(amount) || strings.HasSuffix(s, "bps"):
		amount, divisor = bits.ReplaceAllString(amount, ""), 8
	case amount != s && bitOrByte.MatchString(amount):
		return 0, errors.New("ambiguous unit: use B for bytes (MB/s) or bit for bits (Mbit/s)")
	}
	n, err := size(amount, errors.New("must be a rate such as 100MiB/s or 1Gbit/s"))
	return n / divisor, err
}
