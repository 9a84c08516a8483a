package meta

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// The format of an exported state (META-7). Numbers are big-endian.
//
//	"pontoon state\n"  u32 format (1)
//	{ u32 key length (> 0)  key  u32 value length  value }   in key order
//	u32 0  u64 rows  SHA-256 of everything before it
//
// An export omits the rows that may differ between healthy nodes at one index: the witness, which is local, and defects,
// whose text depends on the release. Every node therefore exports the same bytes.

const (
	exportMagic  = "pontoon state\n"
	exportFormat = 1
	// maxRow limits the length of a key or value that Import accepts, in bytes.
	maxRow = 64 << 20
	// restoreBatchBytes is the number of bytes that Restore commits at a time.
	restoreBatchBytes = 4 << 20
)

// ErrExport is returned for data that is not a state export, or is damaged.
var ErrExport = errors.New("not a complete state export")

// Export writes the state at the view's index to w. Memory use does not grow with the state.
func (v *rawView) Export(w io.Writer) error {
	_, err := v.ExportRows(w)
	return err
}

// ExportRows is like Export, and returns the number of rows written for each key range, by its name.
func (v *rawView) ExportRows(w io.Writer) (map[string]int64, error) {
	var counts [256]int64
	if err := v.export(w, &counts); err != nil {
		return nil, err
	}
	named := map[string]int64{}
	for r, n := range counts {
		if n > 0 {
			named[rangeName(byte(r))] += n
		}
	}
	return named, nil
}

func (v *rawView) export(w io.Writer, counts *[256]int64) error {
	if v.err != nil {
		return v.err
	}
	sum := sha256.New()
	buf := bufio.NewWriterSize(w, 1<<16)
	out := io.MultiWriter(buf, sum)
	head := binary.BigEndian.AppendUint32([]byte(exportMagic), exportFormat)
	if _, err := out.Write(head); err != nil {
		return fmt.Errorf("export state: %w", err)
	}
	var n uint64
	var failed error
	v.scanRange(nil, nil, func(k, value []byte) bool {
		if k[0] == rangeWitness || k[0] == rangeDefect {
			return true
		}
		n++
		counts[k[0]]++
		failed = errors.Join(writeField(out, k), writeField(out, value))
		return failed == nil
	})
	if err := errors.Join(failed, v.err); err != nil {
		return fmt.Errorf("export state: %w", err)
	}
	tail := binary.BigEndian.AppendUint64(make([]byte, 4), n)
	if _, err := out.Write(tail); err != nil {
		return fmt.Errorf("export state: %w", err)
	}
	if _, err := buf.Write(sum.Sum(nil)); err != nil {
		return fmt.Errorf("export state: %w", err)
	}
	if err := buf.Flush(); err != nil {
		return fmt.Errorf("export state: %w", err)
	}
	return nil
}

func writeField(w io.Writer, b []byte) error {
	if _, err := w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(b)))); err != nil {
		return err
	}
	_, err := w.Write(b)
	return err
}

// Import fills an empty store with an exported state and syncs it. After an error the store is incomplete and must be
// discarded.
func Import(store *kv.Store, r io.Reader) error {
	empty := rows{src: kvSource{store}}
	if empty.first(nil, nil) != nil {
		return errors.New("import state: the store is not empty")
	}
	if empty.err != nil {
		return fmt.Errorf("import state: %w", empty.err)
	}
	sum := sha256.New()
	in := &importer{r: bufio.NewReaderSize(r, 1<<16), sum: sum}
	if err := in.readHeader(); err != nil {
		return fmt.Errorf("import state: %w", err)
	}
	if err := in.copyRows(store); err != nil {
		return fmt.Errorf("import state: %w", err)
	}
	if err := store.Sync(); err != nil {
		return fmt.Errorf("import state: %w", err)
	}
	return nil
}

type importer struct {
	r   *bufio.Reader
	sum hash.Hash
	// last is the key of the previous row. All four buffers are reused.
	last, key, value, length []byte
}

// maxPreallocation limits the bytes that are allocated on the basis of a length field alone. Beyond it, the buffer grows
// as data arrives.
const maxPreallocation = 1 << 20

// read reads n bytes, reusing buf if possible.
func (in *importer) read(buf []byte, n int) (_ []byte, err error) {
	if n <= maxPreallocation {
		buf = slices.Grow(buf[:0], n)[:n]
		_, err = io.ReadFull(in.r, buf)
	} else {
		var b bytes.Buffer
		_, err = io.CopyN(&b, in.r, int64(n))
		buf = b.Bytes()
	}
	if err != nil {
		return buf, fmt.Errorf("%w: %w", ErrExport, err)
	}
	in.sum.Write(buf)
	return buf, nil
}

func (in *importer) readLength() (int, error) {
	var err error
	if in.length, err = in.read(in.length, 4); err != nil {
		return 0, err
	}
	n := binary.BigEndian.Uint32(in.length)
	if n > maxRow {
		return 0, fmt.Errorf("%w: a row of %d bytes", ErrExport, n)
	}
	return int(n), nil
}

func (in *importer) readHeader() error {
	b, err := in.read(nil, len(exportMagic))
	if err != nil {
		return err
	}
	if string(b) != exportMagic {
		return ErrExport
	}
	if b, err = in.read(b, 4); err != nil {
		return err
	}
	if f := binary.BigEndian.Uint32(b); f != exportFormat {
		return fmt.Errorf("export format %d: %w", f, ErrFormat)
	}
	return nil
}

// copyRows copies all rows into the store and verifies the trailer.
func (in *importer) copyRows(store *kv.Store) error {
	filling := store.Fill()
	var n uint64
	for {
		more, err := in.readRow()
		if err == nil && more {
			n++
			err = filling.Set(in.key, in.value)
		}
		if err == nil && !more {
			if err = in.readTrailer(n); err == nil {
				return filling.Close()
			}
		}
		if err != nil {
			return errors.Join(err, filling.Discard())
		}
	}
}

// readRow reads one row. It returns false at the end of the rows.
func (in *importer) readRow() (more bool, err error) {
	n, err := in.readLength()
	if err != nil || n == 0 {
		return false, err
	}
	in.last, in.key = in.key, in.last
	if in.key, err = in.read(in.key, n); err != nil {
		return false, err
	}
	if bytes.Compare(in.key, in.last) <= 0 {
		return false, fmt.Errorf("%w: rows out of order", ErrExport)
	}
	if n, err = in.readLength(); err != nil {
		return false, err
	}
	in.value, err = in.read(in.value, n)
	return true, err
}

func (in *importer) readTrailer(n uint64) error {
	b, err := in.read(nil, 8)
	if err != nil {
		return err
	}
	if got := binary.BigEndian.Uint64(b); got != n {
		return fmt.Errorf("%w: %d rows, it says %d", ErrExport, n, got)
	}
	want := in.sum.Sum(nil)
	got, err := in.read(nil, len(want))
	if err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("%w: checksum differs", ErrExport)
	}
	return nil
}
