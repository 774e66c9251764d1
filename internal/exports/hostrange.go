package exports

import (
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"
)

// Slurm and pdsh write sixteen hosts as gpu[01-16]. In exports(5), that is a wildcard for gpu0, gpu1
// and gpu6. Stored rules must keep that meaning, so ParseRule accepts it, and only a new rule is refused.

var (
	// hostRange matches the brackets that are valid in a wildcard, but have a number of several digits.
	hostRange = regexp.MustCompile(`\[(\d{2,}-\d+|\d-\d{2,})\]`)
	// hostList matches any brackets of Slurm whose numbers are short enough to compute with.
	hostList = regexp.MustCompile(`\[\d{1,9}(-\d{1,9})?(,\d{1,9}(-\d{1,9})?)*\]`)
)

// maxSpelling is the largest number of wildcards that a message suggests.
const maxSpelling = 32

func (r *Rule) looksLikeHostRange() bool {
	return r.kind == kindWildcard && hostRange.MatchString(r.Client)
}

// Respell returns the text of a stored rule in a form that has the same meaning, and that does not
// look like a range of hosts.
func Respell(rule string) string {
	client, _, _ := strings.Cut(rule, "(")
	return hostRange.ReplaceAllStringFunc(client, func(class string) string {
		matched := strings.Map(func(digit rune) rune {
			if ok, _ := path.Match(class, string(digit)); ok { // the class is well-formed
				return digit
			}
			return -1
		}, digits)
		return "[" + matched + "]"
	}) + rule[len(client):]
}

// hostRangeRemedy says how to write the hosts that Slurm means by a name.
func hostRangeRemedy(name string) string {
	wildcards := spellHosts(name)
	if len(wildcards) == 0 {
		return "write a wildcard with one pair of brackets for each digit, a network or a netgroup"
	}
	return "write " + strings.Join(wildcards, " ") + ", each with the options"
}

// spellHosts returns wildcards for the hosts that Slurm means by a name, or nil if it needs too many.
func spellHosts(name string) (wildcards []string) {
	at := hostList.FindStringIndex(name)
	if at == nil {
		if hostRange.MatchString(name) {
			return nil
		}
		return []string{name}
	}
	suffixes := spellHosts(name[at[1]:])
	for item := range strings.SplitSeq(name[at[0]+1:at[1]-1], ",") {
		for _, number := range spellNumbers(item) {
			for _, suffix := range suffixes {
				wildcards = append(wildcards, name[:at[0]]+number+suffix)
			}
		}
		if len(wildcards) > maxSpelling {
			return nil
		}
	}
	return wildcards
}

// spellNumbers returns wildcards for "N" or "FIRST-LAST". The numbers are padded to the width of the first.
func spellNumbers(item string) (wildcards []string) {
	firstText, lastText, isRange := strings.Cut(item, "-")
	if !isRange {
		return []string{item}
	}
	n, _ := strconv.Atoi(firstText) // hostList has checked both numbers
	last, _ := strconv.Atoi(lastText)
	for n <= last {
		// The digit at index varies in steps of step, and the digits after it take all values.
		text := fmt.Sprintf("%0*d", len(firstText), n)
		index, step := len(text)-1, 1
		for index > 0 && text[index] == '0' && n+10*step-1 <= last {
			index, step = index-1, 10*step
		}
		digit := int(text[index] - '0')
		count := min(10-digit, (last-n+1)/step)
		class := strconv.Itoa(digit)
		if count > 1 {
			class = fmt.Sprintf("[%d-%d]", digit, digit+count-1)
		}
		wildcards = append(wildcards, text[:index]+class+strings.Repeat("[0-9]", len(text)-1-index))
		n += count * step
	}
	return wildcards
}
