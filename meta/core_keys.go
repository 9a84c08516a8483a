package meta

import (
	"bytes"
	"encoding/binary"
	"strings"
)

// Key grammar. A key is the prefix byte of its range, followed by its parts. A name is its bytes and 0x00 (no name contains one).
// A digest is its algorithm byte and raw bytes, so its length follows from its first byte. A number is 8 bytes (u64) or 4 (u32),
// big-endian.
//
// Each feature declares its prefixes as constants named range..., with a comment of the form "parts of the key -> value".
// Prefixes are part of the stored format: never change or reuse one (META-7). `git grep 'byte = 0x'` lists them all.

// keyPart is the type of a name in a key.
type keyPart interface{ ~string | ~[]byte }

func addName[S keyPart](k []byte, s S) []byte { return append(append(k, s...), 0) }

// The functions below append a key, or the prefix of keys, to k.

func prefixKey(k []byte, r byte) []byte { return append(k, r) }

func nameKey(k []byte, r byte, name string) []byte { return addName(append(k, r), name) }

func digestKey(k []byte, r byte, d Digest) []byte { return append(append(k, r), d...) }

// inRepository appends the key of a row that a repository has for a digest, such as a manifest or its pull count. It is
// also the key prefix in rangeTagged, rangeChild and rangeReferrer.
func inRepository(k []byte, r byte, repository string, d Digest) []byte {
	return append(nameKey(k, r, repository), d...)
}

// blobRepositoryKey appends a key of rangeGrace, or a key prefix of rangeReference and rangeAbsent.
func blobRepositoryKey(k []byte, r byte, d Digest, repository string) []byte {
	return addName(digestKey(k, r, d), repository)
}

func linkKey(k []byte, r byte, blob Digest, repository string, manifest Digest) []byte {
	return append(blobRepositoryKey(k, r, blob, repository), manifest...)
}

func tagKey(k []byte, repository, tag string) []byte {
	return addName(nameKey(k, rangeTag, repository), tag)
}

func taggedKey(k []byte, repository string, d Digest, tag string) []byte {
	return addName(inRepository(k, rangeTagged, repository, d), tag)
}

func childKey(k []byte, repository string, child, index Digest) []byte {
	return append(inRepository(k, rangeChild, repository, child), index...)
}

func referrerKey(k []byte, repository string, subject Digest, artifactType string, d Digest) []byte {
	return append(addName(inRepository(k, rangeReferrer, repository, subject), artifactType), d...)
}

func objectKey(k []byte, store, key string) []byte {
	return addName(nameKey(k, rangeObject, store), key)
}

func positionKey(k []byte, r byte, index uint64, n uint32) []byte {
	return binary.BigEndian.AppendUint32(indexKey(k, r, index), n)
}

func indexKey(k []byte, r byte, index uint64) []byte {
	return binary.BigEndian.AppendUint64(append(k, r), index)
}

func resultKey(k []byte, node, boot string, sequence uint64) []byte {
	return binary.BigEndian.AppendUint64(resultPrefix(k, node, boot), sequence)
}

func resultPrefix(k []byte, node, boot string) []byte {
	return addName(nameKey(k, rangeOriginResult, node), boot)
}

// prefixEnd returns the first key after all keys that start with prefix.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// keyAfter returns the first key after key.
func keyAfter(key []byte) []byte { return append(bytes.Clone(key), 0) }

// cutName splits a name off the front of a key.
func cutName(k []byte) (name string, rest []byte) {
	before, rest, _ := bytes.Cut(k, []byte{0})
	return string(before), rest
}

// cutDigest splits a digest off the front of a key.
func cutDigest(k []byte) (d Digest, rest []byte) {
	if len(k) == 0 {
		return "", nil
	}
	n := 1 + algorithmOf(k[0]).Size()
	if len(k) < n {
		return "", nil
	}
	return Digest(k[:n]), k[n:]
}

// cutPosition decodes the position of an event or a defect from a key.
func cutPosition(k []byte) (index uint64, n uint32) {
	if len(k) != 12 {
		return 0, 0
	}
	return binary.BigEndian.Uint64(k), binary.BigEndian.Uint32(k[8:])
}

// outsideHash reports whether a row is excluded from the state hash that nodes compare (META-9).
func outsideHash(key string) bool { return key[0] >= rangeApplied && key[0] <= rangeDefect }

// hasNUL reports whether s contains a NUL byte, which a name in a key must not.
func hasNUL(s string) bool { return strings.IndexByte(s, 0) >= 0 }
