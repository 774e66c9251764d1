package volume

import "github.com/hawserfs/hawser/cluster/fsm/codec"

// An option is a tag that may follow a command or result. Options
// have a fixed order, and Dec.Done reports any that are left.
type option byte

const (
	optionAside         option = 'h'
	optionDated         option = 'a'
	optionSharesBlobs   option = 'b'
	optionDatesHolds    option = 'd'
	optionMovesLinks    option = 'l'
	optionOneOrder      option = 'o'
	optionFreesQuota    option = 'q'
	optionReplaced      option = 'r'
	optionSparesSeals   option = 's'
	optionTraces        option = 't'
	optionLargeUnits    option = 'u'
	optionFollowSizes   option = 'z'
	optionBefore        option = 'B'
	optionCtime         option = 'C'
	optionDirectory     option = 'D'
	optionEncrypted     option = 'E'
	optionKeyFence      option = 'F'
	optionWithholds     option = 'H'
	optionImported      option = 'I'
	optionJoined        option = 'J'
	optionKeepsRivals   option = 'K'
	optionLayout        option = 'L'
	optionVisibleMode   option = 'M'
	optionNonDirectory  option = 'N'
	optionWhiteouts     option = 'O'
	optionProgress      option = 'P'
	optionReserve       option = 'R'
	optionCountReserved option = 'S'
	optionKeptStamp     option = 'T'
	optionListed        option = 'U'
	optionSeen          option = 'V'
	optionDelegation    option = 'W'
	optionCorrupt       option = 'X'
	optionWindows       option = 'Z'
)

func (o option) appendIf(dst []byte, present bool) []byte {
	if present {
		return append(dst, byte(o))
	}
	return dst
}

// take consumes o if it comes next.
func (o option) take(d *codec.Dec) bool {
	if next := *d; next.Len() == 0 || option(next.Uint8()) != o {
		return false
	}
	d.Uint8()
	return true
}
