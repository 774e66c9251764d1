// Package idsum compares collections of ids by the sums of their hashes, which can be kept up to date
// as ids come and go. Different collections have the same sum about once in 2^60 times.
package idsum

// Hash returns an id's part of a sum. Sums are stored, so it must never change. It is the output
// function of SplitMix64.
func Hash(id uint64) uint64 {
	x := id + 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// OfShard turns the sum of some blobs into the sum of one shard of each. Shard 0 is a whole copy.
func OfShard(sum uint64, shard uint8) uint64 { return sum * (2*uint64(shard) + 1) }
