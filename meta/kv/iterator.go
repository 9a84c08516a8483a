package kv

import "github.com/cockroachdb/pebble/v2"

// Iterator iterates over rows in key order. Every method that moves it returns false if there is no such row or after an
// error.
//
//	for ok := it.First(); ok; ok = it.Next() { it.Key(); it.Value() }
//	err := it.Close()
type Iterator struct {
	it  handle
	err error
}

func iterate(r pebble.Reader, low, high []byte) (_ *Iterator, err error) {
	defer guard("iterate", &err)
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: low, UpperBound: high})
	if err != nil {
		return nil, err
	}
	return &Iterator{it: it}, nil
}

// First moves to the first row.
func (i *Iterator) First() bool {
	return i.step(func() bool { return iteratorOf(i).First() })
}

// Next moves to the next row.
func (i *Iterator) Next() bool {
	return i.step(func() bool { return iteratorOf(i).Next() })
}

// Previous moves to the previous row.
func (i *Iterator) Previous() bool {
	return i.step(func() bool { return iteratorOf(i).Prev() })
}

// SeekBelow moves to the last row whose key is less than key.
func (i *Iterator) SeekBelow(key []byte) bool {
	return i.step(func() bool { return iteratorOf(i).SeekLT(key) })
}

// Seek moves to the first row whose key is greater than or equal to key.
func (i *Iterator) Seek(key []byte) bool {
	return i.step(func() bool { return iteratorOf(i).SeekGE(key) })
}

// Last moves to the last row.
func (i *Iterator) Last() bool {
	return i.step(func() bool { return iteratorOf(i).Last() })
}

func (i *Iterator) step(move func() bool) (ok bool) {
	if i.err != nil {
		return false
	}
	defer func() {
		guard("iterate", &i.err)
		ok = ok && i.err == nil
	}()
	if ok = move(); !ok {
		i.err = iteratorOf(i).Error() // Pebble clears the error at the next seek
	}
	return ok
}

// Key returns the current key, which is valid until the iterator moves.
func (i *Iterator) Key() []byte { return iteratorOf(i).Key() }

// Value returns the current value, which is valid until the iterator moves. If the read fails, Value returns nil and
// Close returns the error.
func (i *Iterator) Value() (value []byte) {
	defer guard("iterate", &i.err)
	value, err := iteratorOf(i).ValueAndErr()
	if err != nil && i.err == nil {
		i.err = err
	}
	return value
}

// Close releases the iterator and returns the first error that it encountered.
func (i *Iterator) Close() (err error) {
	defer guard("iterate", &err)
	err = iteratorOf(i).Close()
	if i.err != nil {
		return i.err
	}
	return err
}
