// Package parse reads numbers, sizes, rates, durations, booleans and network
// addresses as people write them. Configuration files, environment variables and
// command-line flags share these parsers.
//
// Errors give the cause and the remedy. The caller adds the input and its source.
package parse

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

var (
	errDecimalComma = errors.New("ambiguous comma: use a decimal point, as in 1.5")
	errRange        = errors.New("out of range")

	leadingNumber = regexp.MustCompile(`^[-+]?\.?\d[\d_.,]*([eE][-+]?\d{1,3})?`)
	thousands     = regexp.MustCompile(`^[-+]?[1-9]\d{0,2}(,\d{3})+(\.\d*)?$`)
	radixPrefix   = regexp.MustCompile(`^\+?0[xXoObB]`)
)

// maxNumberLength bounds the cost of exact arithmetic.
const maxNumberLength = 64

// cutNumber splits s into its leading number and the trimmed remainder. Leading
// zeros do not mean octal. It returns errSyntax if s starts with no number.
func cutNumber(s string, errSyntax error) (n *big.Rat, rest string, err error) {
	s = strings.TrimSpace(s)
	if radixPrefix.MatchString(s) {
		if i, err := strconv.ParseInt(s, 0, 64); err == nil {
			return big.NewRat(i, 1), "", nil
		}
	}
	digits := leadingNumber.FindString(s)
	if len(digits) > maxNumberLength {
		return nil, "", errRange
	}
	if strings.Contains(digits, ",") && !thousands.MatchString(digits) {
		return nil, "", errDecimalComma
	}
	n, ok := new(big.Rat).SetString(strings.NewReplacer(",", "", "_", "").Replace(digits))
	if !ok {
		return nil, "", errSyntax
	}
	return n, strings.TrimSpace(s[len(digits):]), nil
}

func truncate(n *big.Rat) *big.Int { return new(big.Int).Quo(n.Num(), n.Denom()) }

// Int reads a whole number, such as 65536, 65_536, 65,536, 1e6 or 0x40.
func Int(s string) (int64, error) {
	errSyntax := errors.New("must be a whole number")
	n, rest, err := cutNumber(s, errSyntax)
	switch {
	case err != nil || rest != "" || !n.IsInt():
		return 0, errSyntax
	case !n.Num().IsInt64():
		return 0, errRange
	}
	return n.Num().Int64(), nil
}

// Percent reads a whole percentage from 0 to 100. The % sign is optional.
func Percent(s string) (uint64, error) {
	n, err := Int(strings.TrimSuffix(strings.TrimSpace(s), "%"))
	if err != nil || n < 0 || n > 100 {
		return 0, errors.New("must be a whole percentage from 0 to 100, such as 92%")
	}
	return uint64(n), nil
}

// Bool reads true/false, yes/no, on/off, enabled/disabled or 1/0, in any case.
func Bool(s string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "true", "t", "yes", "y", "on", "enabled", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "disabled", "0":
		return false, nil
	}
	return false, errors.New("must be true or false")
}
