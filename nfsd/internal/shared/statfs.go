package shared

import (
	"math"

	"github.com/hawserfs/hawser/vfs"
)

// LimitFileCounts lowers the numbers of free files so that all counts fit 32 bits, as long as
// fewer than 2^31 files exist. Otherwise statfs(2) fails with EOVERFLOW in 32-bit programs.
func LimitFileCounts(s *vfs.Statfs) {
	used := s.TotalFiles - s.FreeFiles
	s.FreeFiles = min(s.FreeFiles, math.MaxInt32)
	s.TotalFiles, s.AvailFiles = used+s.FreeFiles, min(s.AvailFiles, s.FreeFiles)
}
