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

// part is what a key is made of.
type part interface{ ~string | ~[]byte }

func addName[S part](k []byte, s S) []byte { return append(append(k, s...), 0) }

// The functions below append a key, or the prefix of keys, to k.

func oneRow(k []byte, r byte) []byte { return append(k, r) }

func nameKey(k []byte, r byte, name string) []byte { return addName(append(k, r), name) }

func digestKey(k []byte, r byte, d Digest) []byte { return append(append(k, r), d...) }

// inRepository is the key of what a repository holds by digest: a manifest, its
// pulls, a grace; also the prefix of tagged, child and referrer.
func inRepository(k []byte, r byte, repository string, d Digest) []byte {
	return append(nameKey(k, r, repository), d...)
}

// ofBlob is the key of a grace, and the prefix of references and absents.
func ofBlob(k []byte, r byte, d Digest, repository string) []byte {
	return addName(digestKey(k, r, d), repository)
}

func linkKey(k []byte, r byte, blob Digest, repository string, manifest Digest) []byte {
	return append(ofBlob(k, r, blob, repository), manifest...)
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

func placeKey(k []byte, r byte, index uint64, n uint32) []byte {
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

// beyond answers the first key after all that begin with prefix.
func beyond(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// next answers the first key after key itself.
func next(key []byte) []byte { return append(bytes.Clone(key), 0) }

// cutName splits a name off the rest of a key.
func cutName(k []byte) (name string, rest []byte) {
	if i := bytes.IndexByte(k, 0); i >= 0 {
		return string(k[:i]), k[i+1:]
	}
	return string(k), nil
}

// cutDigest splits a digest off the rest of a key.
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

// cutPlace splits the place of an event or a defect off a key.
func cutPlace(k []byte) (index uint64, n uint32) {
	if len(k) != 12 {
		return 0, 0
	}
	return binary.BigEndian.Uint64(k), binary.BigEndian.Uint32(k[8:])
}

// outsideHash says whether a row is no part of what nodes must agree on (META-9).
func outsideHash(key string) bool { return key[0] >= rangeApplied && key[0] <= rangeDefect }

// hasNUL is what makes a name unfit for a key.
func hasNUL(s string) bool { return strings.IndexByte(s, 0) >= 0 }
