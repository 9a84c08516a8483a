package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

const (
	manifestFormat = 1
	// maxChunks limits the chunks in a manifest, which allows 512 GiB of compressed data.
	maxChunks = 1 << 16
	// maxChunk limits the length of a chunk, in bytes.
	maxChunk = chunkSize
	// maxManifest limits the length of manifest.json, in bytes.
	maxManifest = 16 << 20
)

// Manifest describes a snapshot. For a given index, it is identical on all nodes of one release (BACKUP-2).
type Manifest struct {
	Format      uint32 `json:"format"`
	ClusterID   string `json:"cluster_id"`
	Name        string `json:"name"`
	Epoch       string `json:"epoch"`
	Incarnation uint64 `json:"incarnation"`
	Life        string `json:"life"`
	// IdleSince is the index after the last client change, if the cluster was recovered since. It is 0 below command version 12.
	IdleSince uint64 `json:"idle_since,omitempty"`
	// CommandVersion is the cluster's command version (META-7).
	CommandVersion uint32 `json:"command_version"`
	// Index and Term identify the last entry applied to the state.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// ClusterTime and WallTime are the state's clocks, in nanoseconds.
	ClusterTime int64 `json:"cluster_time"`
	WallTime    int64 `json:"wall_time"`
	// Chain is the head of the hash chain (META-9), in hexadecimal.
	Chain string `json:"chain"`
	// Rows is the number of rows in each key range.
	Rows map[string]int64 `json:"rows"`
	// Release is the Pontoon version that wrote the snapshot.
	Release string `json:"release"`
	// Size is the length of the uncompressed export stream, in bytes.
	Size   int64   `json:"size"`
	Chunks []Chunk `json:"chunks"`
	// Sum is the SHA-256 of the manifest, encoded with an empty Sum.
	Sum string `json:"sha256"`
}

// Chunk is one object of compressed rows.
type Chunk struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Stored returns the total size of the chunks, in bytes.
func (m *Manifest) Stored() (n int64) {
	for _, c := range m.Chunks {
		n += c.Size
	}
	return n
}

// encode sets m.Sum and returns the contents of manifest.json.
func (m *Manifest) encode() ([]byte, error) {
	m.Sum = ""
	plain, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return nil, fmt.Errorf("encode manifest: %w", err)
	}
	sum := sha256.Sum256(plain)
	m.Sum = hex.EncodeToString(sum[:])
	all, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return nil, fmt.Errorf("encode manifest: %w", err)
	}
	return append(all, '\n'), nil
}

// decodeManifest parses manifest.json. It accepts only input that re-encodes to the same bytes. file is the name used in
// errors.
func decodeManifest(file string, b []byte) (*Manifest, error) {
	var format struct {
		Format uint32 `json:"format"`
	}
	in := json.NewDecoder(bytes.NewReader(b))
	switch err := in.Decode(&format); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, fileError(file, ErrTruncated, "it has %d bytes", len(b))
	case err != nil:
		return nil, fileError(file, ErrAltered, "%v", err)
	case format.Format > manifestFormat:
		return nil, fileError(file, ErrNewerFormat, "format %d, this release reads %d", format.Format, manifestFormat)
	}
	var m Manifest
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, fileError(file, ErrAltered, "%v", err)
	}
	clone := m
	encoded, err := clone.encode()
	switch {
	case err != nil:
		return nil, fileError(file, ErrAltered, "%v", err)
	case len(b) == len(encoded)-1 && bytes.HasPrefix(encoded, b):
		return nil, fileError(file, ErrTruncated, "it has %d bytes of %d", len(b), len(encoded))
	case !bytes.Equal(b, encoded):
		return nil, fileError(file, ErrAltered, "its checksum does not match")
	}
	if err := m.check(); err != nil {
		return nil, fileError(file, ErrAltered, "%v", err)
	}
	return &m, nil
}

// check rejects values that no writer produces, so that readers can rely on the limits.
func (m *Manifest) check() error {
	if m.Format != manifestFormat {
		return fmt.Errorf("format %d", m.Format)
	}
	if m.ClusterID == "" || m.Index == 0 || m.Size < 0 || len(m.Chunks) == 0 || len(m.Chunks) > maxChunks {
		return errors.New("cluster id, index, size or chunks are out of bounds")
	}
	for n, c := range m.Chunks {
		sum, err := hex.DecodeString(c.SHA256)
		if err != nil || len(sum) != sha256.Size || c.Name != chunkName(n) || c.Size < 1 || c.Size > maxChunk {
			return fmt.Errorf("chunk %d is out of bounds", n)
		}
	}
	return nil
}
