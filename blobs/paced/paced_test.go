package paced_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	digest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/paced"
)

// storeWith returns a store that holds stored under the key of a layer with the given content. It is empty if stored is nil.
func storeWith(t *testing.T, content, stored []byte) (*mem.Store, paced.Layer) {
	t.Helper()
	s, l := mem.New(0), paced.Layer{Key: "e/u/a", Digest: digest.FromBytes(content).String(), Size: int64(len(content))}
	if stored != nil {
		if err := s.PutKey(t.Context(), l.Key, int64(len(stored)), bytes.NewReader(stored)); err != nil {
			t.Fatal(err)
		}
	}
	return s, l
}

func TestOnlyIntactLayersPassAndAreCopied(t *testing.T) {
	content := bytes.Repeat([]byte("layer"), 200_000)
	for name, c := range map[string]struct {
		content, stored []byte
		want            paced.Fault
	}{
		"intact":    {content, content, paced.Intact},
		"empty":     {[]byte{}, []byte{}, paced.Intact},
		"missing":   {content, nil, paced.Missing},
		"changed":   {content, append([]byte("L"), content[1:]...), paced.Wrong},
		"short":     {content, content[:300_000], paced.Wrong},
		"truncated": {content, []byte{}, paced.Wrong},
	} {
		from, l := storeWith(t, c.content, c.stored)
		r, to := paced.NewReader(0), mem.New(0)
		if got, err := r.Check(t.Context(), from, l); got != c.want || err != nil {
			t.Errorf("%s: Check = %v, %v; want %v", name, got, err, c.want)
		}
		err := r.CopyKey(t.Context(), to, from, l)
		copied, _ := r.Check(t.Context(), to, l)
		if intact := c.want == paced.Intact; (err == nil) != intact || intact && copied != paced.Intact || !intact && copied != paced.Missing {
			t.Errorf("%s: CopyKey = %v, and the copy has the fault %v", name, err, copied)
		}
	}
}

// noisySource changes another byte on every read.
type noisySource struct {
	blobs.Source
	content []byte
	reads   int
}

func (s *noisySource) Open(context.Context, string, int64, int64) (io.ReadCloser, error) {
	s.reads++
	changed := bytes.Clone(s.content)
	changed[s.reads]++
	return io.NopCloser(bytes.NewReader(changed)), nil
}

func TestCorruptionInTransitIsNotDamage(t *testing.T) {
	content := []byte("a layer")
	from, l := storeWith(t, content, content)
	if got, err := paced.NewReader(0).Check(t.Context(), &noisySource{Source: from, content: content}, l); got != paced.Intact || err == nil {
		t.Errorf("Check = %v, %v; want an error and no fault", got, err)
	}
}

func TestDamagedLayerIsNeverCompletelyWritten(t *testing.T) {
	from, l := storeWith(t, []byte("a layer"), []byte("A layer"))
	var out bytes.Buffer
	if err := paced.NewReader(0).Copy(t.Context(), &out, from, l); !errors.Is(err, blobs.ErrCorrupt) || int64(out.Len()) >= l.Size {
		t.Errorf("Copy = %v after %d of %d bytes", err, out.Len(), l.Size)
	}
}

func TestReadsKeepToTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		content := make([]byte, 4<<20)
		from, l := storeWith(t, content, content)
		start := time.Now()
		err := paced.NewReader(1<<20).Copy(t.Context(), io.Discard, from, l)
		if took := time.Since(start); err != nil || took < 3*time.Second || took > 4*time.Second {
			t.Errorf("4 MiB at 1 MiB/s took %v of simulated time: %v", took, err)
		}
	})
}

// archiveTier rejects writes until its object is deleted, as Azure does (https://github.com/rclone/rclone/issues/3982).
type archiveTier struct {
	blobs.KeyWriter
	deleted bool
}

func (a *archiveTier) PutKey(ctx context.Context, key string, size int64, r io.Reader) error {
	if a.deleted {
		return a.KeyWriter.PutKey(ctx, key, size, r)
	}
	return &blobs.OverwriteError{Err: errors.New("archived"), Delete: func(context.Context) error {
		a.deleted = true
		return nil
	}}
}

func TestAnArchivedObjectIsReplacedOnlyByAnIntactCopy(t *testing.T) {
	for stored, intact := range map[string]bool{"layer": true, "LAYER": false} {
		from, l := storeWith(t, []byte("layer"), []byte(stored))
		to := &archiveTier{KeyWriter: mem.New(0)}
		if err := paced.NewReader(0).CopyKey(t.Context(), to, from, l); (err == nil) != intact || to.deleted != intact {
			t.Errorf("%s: got %v, deleted: %v", stored, err, to.deleted)
		}
	}
}
