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

// The file of the tail is a row of records, one for each append. Numbers are big-endian.
//
//	record  CRC-32C of the rest (4)  lap (8)  length of the entries (4)  entries  zeros to the end of the block
//	entry   index (8)  term (8)  seconds (8) and nanoseconds (4) of its time  type (1)  lengths (4, 4)  data  extensions
//
// The file has its full size from the start, so an append changes no metadata. A record begins a block, so a write that a
// power cut tears touches nothing that was acknowledged.
const (
	tailBytes  = 1 << 20
	blockBytes = 4 << 10
	recordHead = 16
	entryHead  = 37
	tailName   = "log.tail"
)

// tailFile is written from its start to its end, lap after lap.
type tailFile struct {
	f *os.File
	// end is where the next record goes.
	end    int
	buffer []byte
}

// openTailFile opens the file, or makes it. The caller syncs the folder.
func openTailFile(path string) (*tailFile, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// Zeros, not fallocate: the first write to a block that was only reserved changes metadata.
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

// close may be repeated, as the database's may.
func (t *tailFile) close() error {
	if err := t.f.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// add makes one record durable. It must fit.
func (t *tailFile) add(lap uint64, logs []*raft.Log) error {
	t.buffer = appendRecord(t.buffer[:0], lap, logs)
	if _, err := t.f.WriteAt(t.buffer, int64(t.end)); err != nil {
		return err
	}
	if err := syncData(t.f); err != nil {
		return err
	}
	t.end += len(t.buffer)
	return nil
}

// recordSize is what a record of these entries takes of the file.
func recordSize(logs []*raft.Log) int {
	size := recordHead
	for _, l := range logs {
		size += entryHead + len(l.Data) + len(l.Extensions)
	}
	return wholeBlocks(size)
}

func wholeBlocks(size int) int { return (size + blockBytes - 1) / blockBytes * blockBytes }

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// appendRecord writes a record into b, which is empty.
func appendRecord(b []byte, lap uint64, logs []*raft.Log) []byte {
	be := binary.BigEndian
	b = append(b, make([]byte, recordHead)...)
	for _, l := range logs {
		b = be.AppendUint64(be.AppendUint64(b, l.Index), l.Term)
		b = be.AppendUint32(be.AppendUint64(b, uint64(l.AppendedAt.Unix())), uint32(l.AppendedAt.Nanosecond()))
		b = append(b, byte(l.Type))
		b = be.AppendUint32(be.AppendUint32(b, uint32(len(l.Data))), uint32(len(l.Extensions)))
		b = append(append(b, l.Data...), l.Extensions...)
	}
	be.PutUint64(b[4:], lap)
	be.PutUint32(b[12:], uint32(len(b)-recordHead))
	be.PutUint32(b, checksum(b[4:]))
	return append(b, make([]byte, wholeBlocks(len(b))-len(b))...)
}

// readTail answers the entries of a lap. Its last record may be torn: nobody was told of that one. A record behind one
// that cannot be read, or a lap without any, shows that the disk has lost what it had synced.
func readTail(path string, lap uint64) (logs []*raft.Log, err error) {
	file, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(file) < tailBytes {
		return nil, damaged(path, fmt.Errorf("it holds the newest entries and has %d bytes, but should have %d", len(file), tailBytes))
	}
	for at, end := 0, 0; at < tailBytes; at = max(end, at+blockBytes) {
		body, ok := cutRecord(file[at:], lap)
		if !ok {
			continue
		}
		if at == end {
			logs, ok = appendEntries(logs, body)
		}
		if at != end || !ok {
			return nil, damaged(path, fmt.Errorf("the record at byte %d cannot be read", end))
		}
		end += wholeBlocks(recordHead + len(body))
	}
	if len(logs) == 0 {
		return nil, damaged(path, errors.New("it has no records of the generation that log.db refers to, so acknowledged entries were lost from the log"))
	}
	return logs, nil
}

// cutRecord answers the entries of the record at the start of b, if it is whole and of this lap.
func cutRecord(b []byte, lap uint64) (body []byte, ok bool) {
	be := binary.BigEndian
	end := recordHead + uint64(be.Uint32(b[12:]))
	if be.Uint64(b[4:]) != lap || end > uint64(len(b)) || be.Uint32(b) != checksum(b[4:end]) {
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
