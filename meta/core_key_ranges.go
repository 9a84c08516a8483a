package meta

import (
	"fmt"
	"slices"
)

// keyRange describes the rows whose keys start with one prefix byte.
type keyRange struct {
	prefix byte
	// name labels the range's row count in the manifest of a backup, so it must not change. A few ranges were released with a
	// name such as "range 0x38".
	name      string
	onRestore restoreAction
}

// restoreAction is what restoring a snapshot does with the rows of a key range.
type restoreAction int

const (
	// restoreKeep keeps the rows of the snapshot. A leader job that uses them to act outside the cluster, or to delete
	// something, must check View.Paused.
	restoreKeep restoreAction = iota + 1
	// restoreDrop deletes the rows, usually because they describe the old cluster's nodes or their work in progress.
	restoreDrop
	// restoreNewest takes the rows from the newest known state, because a restore must not roll them back.
	restoreNewest
	// restoreRewrite means that Restore has a step that changes the rows.
	restoreRewrite
)

// keyRanges returns the key ranges of all features.
func keyRanges() (all []keyRange) {
	for _, f := range features {
		all = append(all, f.ranges...)
	}
	return all
}

// prefixesRestoredBy returns the prefixes of the ranges with the given restore action, in ascending order.
func prefixesRestoredBy(action restoreAction) (prefixes []byte) {
	for _, r := range keyRanges() {
		if r.onRestore == action {
			prefixes = append(prefixes, r.prefix)
		}
	}
	slices.Sort(prefixes)
	return prefixes
}

// rangeName returns the name of a key range, or its number if this release does not know it.
func rangeName(prefix byte) string {
	for _, r := range keyRanges() {
		if r.prefix == prefix {
			return r.name
		}
	}
	return fmt.Sprintf("range %#02x", prefix)
}

// RangeSize is the number of rows in a key range, and the uncompressed length of their keys and values.
type RangeSize struct{ Rows, Bytes int64 }

// RangeSizes reads all rows, and returns the size of every key range by its name, including the empty ranges.
func (v *View) RangeSizes() (map[string]RangeSize, error) {
	sizes := map[string]RangeSize{}
	for _, r := range keyRanges() {
		var size RangeSize
		v.scan(prefixKey(nil, r.prefix), nil, func(k, value []byte) bool {
			size.Rows++
			size.Bytes += int64(len(k) + len(value))
			return true
		})
		sizes[r.name] = size
	}
	return sizes, v.err
}
