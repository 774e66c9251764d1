package cluster

import (
	"fmt"
	"strconv"
	"strings"
)

// A Code is an erasure code with K data shards and M parity shards. Any K shards reconstruct a
// blob. The zero value means replication.
type Code struct {
	K, M uint8
}

// The limits of a code. A blob of fewer than MinCoded bytes stays replicated, because its shards
// would be mostly padding.
const (
	MinData   = 2
	MaxData   = 16
	MaxParity = 4
	MinCoded  = 64 << 10
)

// IsZero reports whether c is the zero value, which means replication.
func (c Code) IsZero() bool { return c == Code{} }

// Valid reports whether c is a supported code. The zero value is not.
func (c Code) Valid() bool {
	return c.K >= MinData && c.K <= MaxData && c.M >= 1 && c.M <= MaxParity
}

// Shards returns how many shards a coded blob has.
func (c Code) Shards() int { return int(c.K) + int(c.M) }

// Takes returns how many members of a replica set are needed to read its blobs: K with a code,
// and one with replication.
func (c Code) Takes() int { return max(1, int(c.K)) }

// ShardLen returns the length of each shard of a blob of n bytes, which is a multiple of
// ChecksumBlock. Data shard i holds the bytes from i*ShardLen, padded with zeros.
func (c Code) ShardLen(n uint32) uint32 {
	k := uint32(c.K)
	s := (n + k - 1) / k
	return (s + ChecksumBlock - 1) / ChecksumBlock * ChecksumBlock
}

// String returns the code as K+M, or "none".
func (c Code) String() string {
	if c.IsZero() {
		return "none"
	}
	return fmt.Sprintf("%d+%d", c.K, c.M)
}

// ParseCode parses the result of String. It fails with EINVAL.
func ParseCode(s string) (Code, error) {
	if s == "none" {
		return Code{}, nil
	}
	bad := func() (Code, error) {
		return Code{}, EINVAL.Errorf("ec is %q: it must be none, or K+M with %d to %d data and 1 to %d parity shards, like 4+2",
			s, MinData, MaxData, MaxParity)
	}
	data, parity, ok := strings.Cut(s, "+")
	if !ok {
		return bad()
	}
	k, err := strconv.ParseUint(data, 10, 8)
	if err != nil {
		return bad()
	}
	m, err := strconv.ParseUint(parity, 10, 8)
	if err != nil {
		return bad()
	}
	if c := (Code{uint8(k), uint8(m)}); c.Valid() {
		return c, nil
	}
	return bad()
}
