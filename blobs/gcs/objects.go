package gcs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// objectsPrefix and maxObject are the location and size limit of blobs.Objects, as in package s3 (GCS-1).
	objectsPrefix = "_objects/"
	maxObject     = 1 << 20
	// writeInterval is the minimum time between writes to one name; see https://cloud.google.com/storage/quotas#objects.
	writeInterval = time.Second
	// busyWriteInterval is the time between continuous writes to one name. It leaves room for a write of another node.
	busyWriteInterval = 2 * writeInterval
	// absent is the generation of an object that does not exist. unusedGeneration is one that no object has.
	absent, unusedGeneration = 0, 1
	// maxCorruptReads limits the downloads of an object whose checksum does not match.
	maxCorruptReads = 3
	// conditionalKey is the custom metadata that every object written with a precondition has.
	conditionalKey = "pontoon-conditional"
)

// Get implements blobs.Objects. The version is the generation, with the suffix blobs.Unconditional if the S3 driver
// wrote the object.
func (s *Store) Get(ctx context.Context, name string) (body []byte, version string, err error) {
	if err := blobs.ValidateObjectName(name); err != nil {
		return nil, "", fmt.Errorf("get: %w", err)
	}
	if body, version, err = s.download(ctx, objectsPrefix+name, maxObject); err != nil {
		return nil, "", fmt.Errorf("get %s: %w", name, err)
	}
	return body, version, nil
}

// PutIfAbsent implements blobs.Objects.
func (s *Store) PutIfAbsent(ctx context.Context, name string, body []byte) (version string, err error) {
	return s.putObject(ctx, name, body, absent)
}

// PutIfMatch implements blobs.Objects. A version that is not a generation matches nothing. The request is still sent, so
// that callers can test their permissions with it.
func (s *Store) PutIfMatch(ctx context.Context, name string, body []byte, version string) (newVersion string, err error) {
	if version == "" {
		return "", fmt.Errorf("put %s: version must not be empty", name)
	}
	generation, err := strconv.ParseInt(strings.TrimSuffix(version, blobs.Unconditional), 10, 64)
	if err != nil || generation <= absent {
		generation = unusedGeneration
	}
	return s.putObject(ctx, name, body, generation)
}

func (s *Store) putObject(ctx context.Context, name string, body []byte, generation int64) (string, error) {
	if err := blobs.ValidateObject(name, body); err != nil {
		return "", fmt.Errorf("put: %w", err)
	}
	delay := s.pacer.delay(name)
	if !sleep(ctx, delay) {
		return "", fmt.Errorf("put %s: %w", name, context.Cause(ctx))
	}
	version, err := s.upload(ctx, objectsPrefix+name, body, generation)
	if err != nil {
		return "", fmt.Errorf("put %s: %w", name, err)
	}
	s.pacer.record(name, delay > 0)
	return version, nil
}

// DeleteObject deletes one of blobs.Objects, if it exists. The name may be used again, so it deletes only the generation
// that it has seen.
func (s *Store) DeleteObject(ctx context.Context, name string) error {
	if err := blobs.ValidateObjectName(name); err != nil {
		return fmt.Errorf("delete: %w", err)
	}
	generation, err := s.generation(ctx, objectsPrefix+name)
	if err == nil {
		address := s.objectURL(objectsPrefix+name) + "?ifGenerationMatch=" + escape(generation)
		_, err = s.do(ctx, request{method: http.MethodDelete, url: address})
	}
	if err != nil && !errors.Is(err, blobs.ErrNotFound) {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}

// pacer delays writes that follow each other too closely (GCS-3).
type pacer struct {
	mu sync.Mutex // guards next
	// next holds the earliest time of the next write, by name.
	next map[string]time.Time
}

// delay returns how long a write to name must wait.
func (p *pacer) delay(name string) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(0, time.Until(p.next[name]))
}

// record notes a write to name. If that write had to wait, the next one leaves a gap: a leader that updated the replica's marker
// every second would use up the limit, and no standby could take the marker.
func (p *pacer) record(name string, waited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil {
		p.next = map[string]time.Time{}
	}
	now, interval := time.Now(), writeInterval
	if waited {
		interval = busyWriteInterval
	}
	maps.DeleteFunc(p.next, func(_ string, at time.Time) bool { return at.Before(now) })
	p.next[name] = now.Add(interval)
}

// Archive implements blobs.Archive in the same bucket as the layers. Names are used as keys unchanged.
type Archive struct{ s *Store }

// Archive returns the archive in the store's bucket.
func (s *Store) Archive() *Archive { return &Archive{s} }

// Put implements blobs.Archive.
func (a *Archive) Put(ctx context.Context, name string, body []byte) error {
	if err := blobs.ValidateArchived(name, body); err != nil {
		return fmt.Errorf("put: %w", err)
	}
	if _, err := a.s.upload(ctx, name, body, absent); err != nil {
		return fmt.Errorf("put %s: %w", name, err)
	}
	return nil
}

// Get implements blobs.Archive.
func (a *Archive) Get(ctx context.Context, name string) ([]byte, error) {
	if err := blobs.ValidateArchiveName(name); err != nil {
		return nil, fmt.Errorf("get: %w", err)
	}
	body, _, err := a.s.download(ctx, name, blobs.MaxArchived)
	if err != nil {
		return nil, fmt.Errorf("get %s: %w", name, err)
	}
	return body, nil
}

// List implements blobs.Archive.
func (a *Archive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return a.s.layers.Archive().List(ctx, prefix, after)
}

// Delete implements blobs.Archive.
func (a *Archive) Delete(ctx context.Context, names ...string) error {
	return a.s.deleteAll(ctx, names, blobs.ValidateArchiveName)
}

// upload writes body to key if the object has the given generation, and returns the new generation. See
// https://cloud.google.com/storage/docs/json_api/v1/objects/insert.
func (s *Store) upload(ctx context.Context, key string, body []byte, generation int64) (string, error) {
	metadata, err := json.Marshal(map[string]any{
		"name": s.config.prefix() + key, "crc32c": checksum(body), "metadata": map[string]string{conditionalKey: "true"},
		"cacheControl": "no-store", // Google would cache the objects of a public bucket for an hour
	})
	if err != nil {
		return "", err
	}
	boundary := rand.Text()
	head := fmt.Appendf(nil, "--%s\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n%s\r\n"+
		"--%[1]s\r\nContent-Type: application/octet-stream\r\n\r\n", boundary, metadata)
	resp, err := s.do(ctx, request{
		method: http.MethodPost, contentType: "multipart/related; boundary=" + boundary,
		url: fmt.Sprintf("%s/upload/storage/v1/b/%s/o?uploadType=multipart&ifGenerationMatch=%d",
			s.config.endpoint(), s.config.Bucket, generation),
		body: bytes.Join([][]byte{head, body, []byte("\r\n--" + boundary + "--\r\n")}, nil),
	})
	switch failed := statusOf(err) == http.StatusPreconditionFailed; {
	case failed && generation == absent:
		return "", blobs.ErrExists
	case failed: // The precondition also fails if the object does not exist.
		if _, err := s.generation(ctx, key); errors.Is(err, blobs.ErrNotFound) {
			return "", err
		}
		return "", blobs.ErrChanged
	case err != nil:
		return "", err
	}
	return resp.generation()
}

// generation returns the generation of the live object at key.
func (s *Store) generation(ctx context.Context, key string) (string, error) {
	resp, err := s.do(ctx, request{method: http.MethodGet, url: s.objectURL(key) + "?fields=generation"})
	if err != nil {
		return "", err
	}
	return resp.generation()
}

var errNoGeneration = fmt.Errorf("%w: the response has no generation: check endpoint and proxy", blobs.ErrUnavailable)

// generation returns the generation in the metadata of an object.
func (r response) generation() (string, error) {
	var object struct{ Generation string }
	if r.decode(&object) != nil || object.Generation == "" {
		return "", errNoGeneration
	}
	return object.Generation, nil
}

// download returns the content and version of an object of at most maxSize bytes. It uses the XML API, because the JSON
// API reports a failed download in plain text, in which a missing object looks like a proxy's 404.
func (s *Store) download(ctx context.Context, key string, maxSize int64) ([]byte, string, error) {
	for range maxCorruptReads {
		resp, err := s.do(ctx, request{method: http.MethodGet, url: s.config.endpoint() + s.xmlPath(key), download: maxSize})
		if statusOf(err) == http.StatusNotFound && errors.Is(err, blobs.ErrUnavailable) { // from a proxy or an emulator
			_, confirmed := s.generation(ctx, key)
			err = cmp.Or(confirmed, err)
		}
		if err != nil {
			return nil, "", err
		}
		generation, hashes := resp.header.Get("X-Goog-Generation"), strings.Join(resp.header.Values("X-Goog-Hash"), ",")
		if generation == "" {
			return nil, "", errNoGeneration
		}
		if resp.header.Get("X-Amz-Meta-"+conditionalKey) == "" { // the transport has renamed the header
			generation += blobs.Unconditional
		}
		if !strings.Contains(hashes, "crc32c=") || strings.Contains(hashes, "crc32c="+checksum(resp.body)) {
			return resp.body, generation, nil
		}
	}
	return nil, "", fmt.Errorf("%w: the CRC-32C does not match", blobs.ErrCorrupt)
}

// xmlPath returns the XML API's escaped path of key within the root directory.
func (s *Store) xmlPath(key string) string {
	return "/" + s.config.Bucket + "/" + strings.ReplaceAll(escape(s.config.prefix()+key), "%2F", "/")
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC-32C of body in Google's encoding.
func checksum(body []byte) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.Checksum(body, castagnoli)))
}
