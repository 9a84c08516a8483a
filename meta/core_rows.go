package meta

import (
	"bytes"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/proto/compat"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// rowSource is where rows are read from: a store snapshot, or the pending writes of Apply.
type rowSource interface {
	// get appends the value to buf.
	get(key, buf []byte) (value []byte, found bool, err error)
	// scan calls fn for the rows in [low, high) in order, until fn returns false. Key and value are valid until fn
	// returns.
	scan(low, high []byte, fn func(key, value []byte) bool) error
}

// kvSource is a rowSource that reads from the store.
type kvSource struct{ kv.Reader }

func (s kvSource) get(key, buf []byte) ([]byte, bool, error) { return s.Get(key, buf) }

func (s kvSource) scan(low, high []byte, fn func(key, value []byte) bool) (err error) {
	it, err := s.Iterate(low, high)
	if err != nil {
		return err
	}
	defer func() {
		if closed := it.Close(); err == nil {
			err = closed
		}
	}()
	for ok := it.First(); ok; ok = it.Next() {
		if !fn(it.Key(), it.Value()) {
			break
		}
	}
	return nil
}

// rows reads typed rows. The first store error is kept in err, and every row reads as absent from then on. The caller
// checks err once at the end, and must discard its results if err is set.
type rows struct {
	src rowSource
	err error
	// decoder hides the fields that are newer than the cluster version.
	decoder compat.Decoder
	// key and val are reused buffers. A key built in key is valid until the next lookup. So is any key that is passed to read, has,
	// or a change's put, putEmpty or del, because they keep it as the buffer.
	key, val []byte
	// cache serves lookup with the rows at cacheIndex. It is nil except in Views.
	cache      *rowCache
	cacheIndex uint64
	// merging holds the signature lists of View.TryMerged. It is always nil in Apply.
	merging []*metav1.TagValue
}

// read decodes the row at key into m, and reports whether the row exists.
func (r *rows) read(key []byte, m proto.Message) bool {
	r.key = key
	if r.err != nil {
		return false
	}
	val, found, err := r.src.get(key, r.val[:0])
	r.val = val
	if err != nil || !found {
		r.fail(err)
		return false
	}
	return r.decode(key, val, m)
}

// has reports whether there is a row at key.
func (r *rows) has(key []byte) bool {
	r.key = key
	if r.err != nil {
		return false
	}
	val, found, err := r.src.get(key, r.val[:0])
	r.val = val
	r.fail(err)
	return found && err == nil
}

// scan calls fn for the rows with a key prefix, starting after the key after if that is not nil.
func (r *rows) scan(prefix, after []byte, fn func(key, value []byte) bool) {
	low := bytes.Clone(prefix)
	if after != nil {
		low = keyAfter(after)
	}
	r.scanRange(low, prefixEnd(prefix), fn)
}

// scanRange calls fn for the rows in [low, high), until fn returns false.
func (r *rows) scanRange(low, high []byte, fn func(key, value []byte) bool) {
	if r.err != nil {
		return
	}
	r.fail(r.src.scan(low, high, func(k, v []byte) bool {
		return fn(k, v) && r.err == nil
	}))
}

// first returns the first key in [low, high), or nil if there is none.
func (r *rows) first(low, high []byte) (key []byte) {
	r.scanRange(low, high, func(k, _ []byte) bool {
		key = bytes.Clone(k)
		return false
	})
	return key
}

// hasPrefix reports whether any row has a key prefix.
func (r *rows) hasPrefix(prefix []byte) bool {
	return r.first(bytes.Clone(prefix), prefixEnd(prefix)) != nil
}

// decode decodes a value into m. A corrupt row is a failure of this node's store, not of the command (META-2).
func (r *rows) decode(key, value []byte, m proto.Message) bool {
	if err := r.decoder.Unmarshal(value, m); err != nil {
		r.fail(&kv.Error{Op: "decode", Err: fmt.Errorf("row %x: %w", key, err)})
		return false
	}
	return true
}

func (r *rows) fail(err error) {
	if r.err == nil && err != nil {
		r.err = err
	}
}

// list returns at most n items for the rows with a key prefix, starting after the key after, and reports whether there
// are more. item returns false for a row to skip.
func list[T any](r *rows, prefix, after []byte, n int, item func(rest, value []byte) (T, bool)) (out []T, more bool, err error) {
	return listWithin(r, prefix, after, n, math.MaxInt, item)
}

// listWithin is like list, but also ends after the item at which the encoded rows exceed maxBytes.
func listWithin[T any](
	r *rows, prefix, after []byte, n, maxBytes int, item func(rest, value []byte) (T, bool),
) (out []T, more bool, err error) {
	size := len(prefix)
	r.scan(prefix, after, func(k, v []byte) bool {
		it, ok := item(k[size:], v)
		if !ok {
			return true
		}
		if len(out) >= n || maxBytes < 0 {
			more = true
			return false
		}
		out = append(out, it)
		maxBytes -= len(v)
		return true
	})
	if r.err != nil {
		return nil, false, r.err
	}
	return out, more, nil
}

// afterName returns the key of name under prefix, for use as the start of a list. It returns nil for an empty name.
func afterName(prefix []byte, name string) []byte {
	if name == "" {
		return nil
	}
	return addName(bytes.Clone(prefix), name)
}

// afterDigest is like afterName, for keys that end with a digest.
func afterDigest(prefix []byte, d Digest) []byte {
	if d == "" {
		return nil
	}
	return append(bytes.Clone(prefix), d...)
}
