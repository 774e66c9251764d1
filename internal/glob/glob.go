// Package glob implements the patterns that commands take: those of the shell for names, and those
// of rsync for paths.
//
// Check refuses what another program would read in a way that Match does not. Match accepts more,
// because stored rules have patterns from releases that used path.Match. It reads each valid pattern
// without "[!" or "[:" as that function does, except that it never splits a UTF-8 character.
package glob

import (
	"errors"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Match reports whether a pattern matches all of a name or path. Only a slash and ** match a slash.
// A byte that is not UTF-8 counts as one character. The time is polynomial for every pattern.
func Match(pattern, name string) bool {
	// A mismatch gives one more character to the last star or, if that has reached a slash, to the last
	// double star. Earlier stars need no other choice, because the last one can take whatever they would.
	type choice struct {
		pattern, name string // what follows the star in each
		made          bool
	}
	var star, doubleStar choice
	for pattern != "" || name != "" {
		if strings.HasPrefix(pattern, "*") {
			rest := strings.TrimLeft(pattern, "*")
			star = choice{rest, name, true}
			if len(pattern)-len(rest) > 1 {
				star, doubleStar = choice{}, star
			}
			pattern = rest
			continue
		}
		var matched bool
		pattern, name, matched = matchCharacter(pattern, name)
		switch {
		case matched:
		case star.made && star.name != "" && star.name[0] != '/':
			_, star.name = cutCharacter(star.name)
			pattern, name = star.pattern, star.name
		case doubleStar.made && doubleStar.name != "":
			_, doubleStar.name = cutCharacter(doubleStar.name)
			pattern, name, star = doubleStar.pattern, doubleStar.name, choice{}
		default:
			return false
		}
	}
	return true
}

func cutCharacter(text string) (c rune, rest string) {
	c, size := utf8.DecodeRuneInString(text)
	return c, text[size:]
}

// matchCharacter matches the first element of a pattern, which is not a star, and returns what follows.
func matchCharacter(pattern, name string) (patternRest, nameRest string, matched bool) {
	if pattern == "" || name == "" {
		return "", "", false
	}
	switch pattern[0] {
	case '?':
		c, nameRest := cutCharacter(name)
		return pattern[1:], nameRest, c != '/'
	case '[':
		c, nameRest := cutCharacter(name)
		s := scanSet(pattern, c)
		return s.rest, nameRest, s.matches && c != '/'
	case '\\':
		pattern = pattern[1:]
	}
	if pattern == "" {
		return "", "", false
	}
	return pattern[1:], name[1:], pattern[0] == name[0]
}

// classes are the character classes of POSIX, as a UTF-8 locale has them.
var classes = map[string]func(rune) bool{
	"alnum":  func(c rune) bool { return unicode.IsLetter(c) || unicode.IsDigit(c) },
	"alpha":  unicode.IsLetter,
	"blank":  func(c rune) bool { return c == ' ' || c == '\t' },
	"cntrl":  unicode.IsControl,
	"digit":  func(c rune) bool { return '0' <= c && c <= '9' },
	"graph":  func(c rune) bool { return unicode.IsPrint(c) && c != ' ' },
	"lower":  unicode.IsLower,
	"print":  unicode.IsPrint,
	"punct":  func(c rune) bool { return unicode.IsPunct(c) || unicode.IsSymbol(c) },
	"space":  unicode.IsSpace,
	"upper":  unicode.IsUpper,
	"xdigit": func(c rune) bool { return strings.ContainsRune("0123456789abcdefABCDEF", c) },
}

// A scannedSet is the result of comparing one character with a set.
type scannedSet struct {
	matches bool
	rest    string // of the pattern, after the set
	flaw    error  // why Check refuses the set
}

var (
	errUnclosed  = errors.New(`a [ has no ]: write \[ for the character`)
	errClass     = errors.New("a character class is unknown: use one such as [[:digit:]] or [[:alpha:]]")
	errBareClass = errors.New("a character class needs two pairs of brackets, as in [[:digit:]]")
	errCollation = errors.New("[.x.] and [=x=] are not supported in a set")
	errRange     = errors.New("a range must run from a lower character to a higher one")
	errEscape    = errors.New(`a backslash must precede a special character: write \\ for a backslash`)
	errBraces    = errors.New(`braces are not expanded: give each alternative as a pattern of its own, or write \{ for the character`)
	errExtended  = errors.New(`extended patterns such as !(a) and @(a|b) are not supported: write \( for the character`)
)

// scanSet reads the set with which a pattern begins.
func scanSet(pattern string, c rune) (s scannedSet) {
	text := pattern[1:]
	negated := strings.HasPrefix(text, "!") || strings.HasPrefix(text, "^")
	if negated {
		text = text[1:]
	}
	for first := true; text != ""; first = false {
		switch {
		case text[0] == ']' && !first:
			s.matches, s.rest = s.matches != negated, text[1:]
			return s
		case strings.HasPrefix(text, "[:"):
			name, rest, closed := strings.Cut(text[2:], ":]")
			inClass := classes[name]
			if !closed || inClass == nil {
				return scannedSet{flaw: errClass}
			}
			s.matches, text = s.matches || inClass(c), rest
			continue
		case strings.HasPrefix(text, "[.") || strings.HasPrefix(text, "[="):
			s.flaw = errCollation
		}
		var low, high rune
		low, high, text = cutRange(text)
		endsInClass := low != high && high == '[' && strings.IndexAny(text, ":.=") == 0
		if low > high || endsInClass {
			s.flaw = errRange
		}
		s.matches = s.matches || low <= c && c <= high
	}
	return scannedSet{flaw: errUnclosed}
}

// cutRange reads one character or range of a set. A hyphen at the end of the set stands for itself.
func cutRange(text string) (low, high rune, rest string) {
	low, rest = cutCharacter(strings.TrimPrefix(text, `\`))
	if len(rest) < 2 || rest[0] != '-' || rest[1] == ']' {
		return low, low, rest
	}
	high, rest = cutCharacter(strings.TrimPrefix(rest[1:], `\`))
	return low, high, rest
}

var (
	bareClass = regexp.MustCompile(`^\[[!^]?:[a-z]+:\]`)
	braces    = regexp.MustCompile(`^\{[^}]*(,|\.\.)[^}]*\}`)
	// extended leaves out *(1) and ?(1), which more often mean a name such as "photo (1)".
	extended = regexp.MustCompile(`^([!@+]\(.*\)|[*?]\(.*\|.*\))`)
)

// Check returns why a pattern for one name is not supported, or nil. The error does not quote it.
func Check(pattern string) error {
	switch {
	case pattern == "" || !utf8.ValidString(pattern):
		return errors.New("it must be UTF-8, and not empty")
	case strings.Contains(pattern, "/"):
		return errors.New("it matches one name, which has no slash")
	}
	for rest := pattern; rest != ""; {
		switch {
		case bareClass.MatchString(rest):
			return errBareClass
		case braces.MatchString(rest):
			return errBraces
		case extended.MatchString(rest):
			return errExtended
		case rest[0] == '[':
			s := scanSet(rest, 0)
			if s.flaw != nil {
				return s.flaw
			}
			rest = s.rest
		case rest[0] == '\\':
			// Programs disagree about a backslash before an ordinary character.
			escaped, after := cutCharacter(rest[1:])
			if len(rest) == 1 || unicode.IsLetter(escaped) || unicode.IsDigit(escaped) {
				return errEscape
			}
			rest = after
		default:
			rest = rest[1:]
		}
	}
	return nil
}
