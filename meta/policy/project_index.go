package policy

import (
	"cmp"
	"maps"
	"slices"
)

// Each change of a project copies projectIndex. Copies of these collections share the parts that they have not changed.

const shardsInGroup = 64

// shardedMap is a map that is divided into groups of shards.
type shardedMap[V any] [shardsInGroup]*[shardsInGroup]map[string]V

// copiedShards has a bit for each shard of a shardedMap.
type copiedShards [shardsInGroup]uint64

// shardOf hashes a key with FNV-1a.
func shardOf(key string) (group, shard uint32) {
	sum := uint32(2166136261)
	for i := range len(key) {
		sum = (sum ^ uint32(key[i])) * 16777619
	}
	sum ^= sum >> 16
	return sum % shardsInGroup, sum / shardsInGroup % shardsInGroup
}

func (m *shardedMap[V]) get(key string) (value V) {
	if group, shard := shardOf(key); m[group] != nil {
		return m[group][shard][key]
	}
	return value
}

// own returns the shard of a key for writing. It copies the shard unless copied says that this was done before.
func (m *shardedMap[V]) own(key string, copied *copiedShards) map[string]V {
	group, i := shardOf(key)
	if copied[group] == 0 {
		m[group] = new(*cmp.Or(m[group], &[shardsInGroup]map[string]V{}))
	}
	if copied[group]&(1<<i) == 0 {
		shard := make(map[string]V, len(m[group][i])+1)
		maps.Copy(shard, m[group][i])
		m[group][i] = shard
		copied[group] |= 1 << i
	}
	return m[group][i]
}

// namesInChunk limits a chunk of a nameList.
const namesInChunk = 256

// nameList is an immutable sorted set of names, in chunks that are not empty.
type nameList [][]string

// with returns the list with the names that changes maps to true, and without those that it maps to false.
func (l nameList) with(changes map[string]bool) nameList {
	changed := slices.Sorted(maps.Keys(changes))
	position := func(name string) int {
		i, _ := slices.BinarySearchFunc(l, name, func(chunk []string, name string) int { return cmp.Compare(chunk[0], name) })
		return i
	}
	first, end := max(position(changed[0])-1, 0), min(position(changed[len(changed)-1])+1, len(l))
	names := sortedSet(append(slices.Concat(l[first:end]...), changed...))
	names = slices.DeleteFunc(names, func(name string) bool {
		isAdded, isChanged := changes[name]
		return isChanged && !isAdded
	})
	chunks := len(names)/namesInChunk + 1
	return slices.Concat(l[:first], slices.Collect(slices.Chunk(names, len(names)/chunks+1)), l[end:])
}
