package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"time"

	"github.com/hashicorp/raft"
)

// The tail file is a sequence of records, one for each append. Numbers are big-endian.
//
//	record  CRC-32C of the rest (4)  generation (8)  length of the entries (4)  entries  zeros to the end of the block
//	entry   index (8)  term (8)  seconds (8) and nanoseconds (4) of its time  type (1)  lengths (4, 4)  data  extensions
//
// The file is preallocated, so an append changes no metadata. Each record starts on a block boundary, so a write torn by
// a power failure cannot damage acknowledged records.
const (
	tailBytes  = 1 << 20
	blockBytes = 4 << 10
	recordHead = 16
	entryHead  = 37
	tailName   = "log.tail"
)

// tailFile is the tail file. Each generation overwrites it from the start.
type tailFile struct {
	f *os.File
	// end is the offset of the next record.
	end    int
	buffer []byte
}

// openTailFile opens or creates the file. The caller must sync the directory.
func openTailFile(path string) (*tailFile, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// Write zeros instead of using fallocate, because the first write to a reserved block changes metadata.
	zeros := make([]byte, blockBytes)
	for at := info.Size() / blockBytes * blockBytes; at < tailBytes && err == nil; at += blockBytes {
		_, err = f.WriteAt(zeros, at)
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &tailFile{f: f}, nil
}

func (t *tailFile) fits(size int) bool { return t.end+size <= tailBytes }

func (t *tailFile) rewind() { t.end = 0 }

// close is idempotent, like the database's Close.
func (t *tailFile) close() error {
	if err := t.f.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// add durably appends one record, which must fit.
func (t *tailFile) add(generation uint64, logs []*raft.Log) error {
	t.buffer = appendRecord(t.buffer[:0], generation, logs)
	if _, err := t.f.WriteAt(t.buffer, int64(t.end)); err != nil {
		return err
	}
	if err := syncData(t.f); err != nil {
		return err
	}
	t.end += len(t.buffer)
	return nil
}

// recordSize returns the size of a record for logs, including padding.
func recordSize(logs []*raft.Log) int {
	size := recordHead
	for _, l := range logs {
		size += entryHead + len(l.Data) + len(l.Extensions)
	}
	return wholeBlocks(size)
}

func wholeBlocks(size int) int { return (size + blockBytes - 1) / blockBytes * blockBytes }

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// appendRecord encodes a record into b, which must be empty.
func appendRecord(b []byte, generation uint64, logs []*raft.Log) []byte {
	be := binary.BigEndian
	b = append(b, make([]byte, recordHead)...)
	for _, l := range logs {
		b = be.AppendUint64(be.AppendUint64(b, l.Index), l.Term)
		b = be.AppendUint32(be.AppendUint64(b, uint64(l.AppendedAt.Unix())), uint32(l.AppendedAt.Nanosecond()))
		b = append(b, byte(l.Type))
		b = be.AppendUint32(be.AppendUint32(b, uint32(len(l.Data))), uint32(len(l.Extensions)))
		b = append(append(b, l.Data...), l.Extensions...)
	}
	be.PutUint64(b[4:], generation)
	be.PutUint32(b[12:], uint32(len(b)-recordHead))
	be.PutUint32(b, checksum(b[4:]))
	return append(b, make([]byte, wholeBlocks(len(b))-len(b))...)
}

// readTail returns the entries of a generation. A torn last record is ignored, because it was never acknowledged. A valid
// record after an unreadable one, or a generation without records, means that the disk lost synced data.
func readTail(path string, generation uint64) (logs []*raft.Log, err error) {
	file, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(file) < tailBytes {
		return nil, corruptionError(path, fmt.Errorf("it holds the newest entries and has %d bytes, but should have %d",
			len(file), tailBytes))
	}
	for at, end := 0, 0; at < tailBytes; at = max(end, at+blockBytes) {
		body, ok := cutRecord(file[at:], generation)
		if !ok {
			continue
		}
		if at == end {
			logs, ok = appendEntries(logs, body)
		}
		if at != end || !ok {
			return nil, corruptionError(path, fmt.Errorf("the record at byte %d cannot be read", end))
		}
		end += wholeBlocks(recordHead + len(body))
	}
	if len(logs) == 0 {
		return nil, corruptionError(path, errors.New("it has no records of the generation that log.db refers to, "+
			"so acknowledged entries were lost from the log"))
	}
	return logs, nil
}

// cutRecord returns the body of the record at the start of b, if the record is intact and of the given generation.
func cutRecord(b []byte, generation uint64) (body []byte, ok bool) {
	be := binary.BigEndian
	end := recordHead + uint64(be.Uint32(b[12:]))
	if be.Uint64(b[4:]) != generation || end > uint64(len(b)) || be.Uint32(b) != checksum(b[4:end]) {
		return nil, false
	}
	return b[recordHead:end], true
}

func appendEntries(logs []*raft.Log, b []byte) (_ []*raft.Log, ok bool) {
	be := binary.BigEndian
	for len(b) >= entryHead {
		data := entryHead + uint64(be.Uint32(b[29:]))
		end := data + uint64(be.Uint32(b[33:]))
		if end > uint64(len(b)) {
			break
		}
		logs = append(logs, &raft.Log{
			Index: be.Uint64(b), Term: be.Uint64(b[8:]), AppendedAt: time.Unix(int64(be.Uint64(b[16:])), int64(be.Uint32(b[24:]))),
			Type: raft.LogType(b[28]), Data: append([]byte(nil), b[entryHead:data]...), Extensions: append([]byte(nil), b[data:end]...),
		})
		b = b[end:]
	}
	return logs, len(b) == 0
}
