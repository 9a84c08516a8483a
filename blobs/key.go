package blobs

import (
	"fmt"
	"strconv"
	"strings"
)

// maxElement is the maximum length of a key element, in bytes. It stays below the 255-byte limit on file names.
const maxElement = 128

// maxObjectNumber is the highest number that an object of an attempt may have.
const maxObjectNumber = 1<<31 - 1

// Key returns the key of the attempt's object with the given number: "<epoch>/<upload>/<attempt>" for 0, with the suffix
// ".<object>" otherwise. The name must be valid.
func (n Name) Key(object int) string {
	key := n.Epoch + "/" + n.Upload + "/" + n.Attempt
	if object > 0 {
		key += "." + strconv.Itoa(object)
	}
	return key
}

// Validate checks that each element consists of 1 to 128 of the characters a-z and 0-9. This ensures that no key escapes
// its directory or is another key's directory, and that key order matches the order of a directory walk.
func (n Name) Validate() error {
	for _, e := range []struct{ field, value string }{
		{"epoch", n.Epoch}, {"upload", n.Upload}, {"attempt", n.Attempt},
	} {
		if err := checkElement(e.value); err != nil {
			return fmt.Errorf("key: %s %w", e.field, err)
		}
	}
	return nil
}

// ParseKey is the inverse of Name.Key. It accepts exactly the keys that Key returns for valid names.
func ParseKey(key string) (name Name, object int, err error) {
	elements := strings.Split(key, "/")
	if len(elements) != 3 {
		return Name{}, 0, fmt.Errorf("key %.200q: must be epoch/upload/attempt, has %d elements", key, len(elements))
	}
	attempt, number, hasNumber := strings.Cut(elements[2], ".")
	name = Name{Epoch: elements[0], Upload: elements[1], Attempt: attempt}
	if err := name.Validate(); err != nil {
		return Name{}, 0, err
	}
	if !hasNumber {
		return name, 0, nil
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n < 1 || n > maxObjectNumber || strconv.FormatInt(n, 10) != number {
		return Name{}, 0, fmt.Errorf("key %.200q: the number after the attempt must be 1 to %d, without leading zeros",
			key, maxObjectNumber)
	}
	return name, int(n), nil
}

// MayMatchLayers reports whether the key of a layer can start with prefix. Clusters have hexadecimal epochs. An imported layer is in
// OldFolder, in the folder of its digest algorithm.
func MayMatchLayers(prefix string) bool {
	first, _, _ := strings.Cut(prefix, "/")
	return strings.Trim(first, "0123456789abcdef") == "" || strings.HasPrefix(OldFolder, first) || strings.HasPrefix("sha256", first)
}

// ValidateObjectName validates a name for Objects. A name has 1 to 8 slash-separated elements. Each consists of 1 to 128
// of the characters a-z A-Z 0-9 . _ - and does not start with a dot.
func ValidateObjectName(name string) error {
	elements := strings.Split(name, "/")
	if len(elements) > 8 {
		return fmt.Errorf("object name %.200q: at most 8 elements, has %d", name, len(elements))
	}
	for _, e := range elements {
		if len(e) < 1 || len(e) > maxElement || e[0] == '.' {
			return fmt.Errorf("object name %.200q: elements have 1 to %d characters and begin with no dot", name, maxElement)
		}
		for i := range len(e) {
			if c := e[i]; !isLowerOrDigit(c) && (c < 'A' || c > 'Z') && c != '.' && c != '_' && c != '-' {
				return fmt.Errorf("object name %.200q: may hold a-z A-Z 0-9 . _ - and /, holds %q", name, c)
			}
		}
	}
	return nil
}

func checkElement(e string) error {
	if len(e) < 1 || len(e) > maxElement {
		return fmt.Errorf("must have 1 to %d characters, has %d", maxElement, len(e))
	}
	for i := range len(e) {
		if !isLowerOrDigit(e[i]) {
			return fmt.Errorf("may hold a-z and 0-9 only, holds %q", e[i])
		}
	}
	return nil
}

func isLowerOrDigit(c byte) bool {
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9')
}

// TestEpoch is the folder of test objects, with which nodes check that they share a store. It is not the epoch of any cluster.
const TestEpoch = "probe"

// TestKey returns the key of a test object. Each has its own folder, because NFS clients cache missing names. The ID consists of
// the characters a-z and 0-9.
func TestKey(id string) string {
	return Name{Epoch: TestEpoch, Upload: "copy" + id, Attempt: "test"}.Key(0)
}

// IsTestKey reports whether TestKey returns the key.
func IsTestKey(key string) bool {
	name, _, err := ParseKey(key)
	return err == nil && key == TestKey(strings.TrimPrefix(name.Upload, "copy"))
}
