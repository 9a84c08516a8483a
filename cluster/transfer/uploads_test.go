package transfer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
)

const mib = 1 << 20

// largeLayer needs three chunks. Its period is prime, so that bytes at a wrong offset change the digest.
var largeLayer = sync.OnceValue(func() []byte { return bytes.Repeat([]byte("0123456789a"), 17*mib/11) })

// uploadPair copies team/app:v1, whose only layer is content, with resumable uploads.
type uploadPair struct {
	*pair
	content []byte
	layer   digest.Digest
	// sent counts the bytes that were read for sending.
	sent atomic.Int64
}

func withUploads(t *testing.T, to remotetest.Options, content []byte, test func(p *uploadPair)) {
	withRegistries(t, remotetest.Options{}, to, func(base *pair) {
		p := &uploadPair{pair: base, content: content, layer: base.from.AddImage("team/app", "v1", content).Layers[0].Digest}
		c, err := remote.New(remote.Config{URL: remotetest.URL, Transport: p.to.Transport(), Login: remote.Password(to.User, to.Password)})
		if err != nil {
			p.Fatal(err)
		}
		p.config.Target, p.config.Uploads = transfer.Remote(c), transfer.NewUploads(c, nil, nil, "m")
		p.config.Sent, p.config.Parallel = func(n int64) { p.sent.Add(n) }, 1
		test(p)
	})
}

func (p *uploadPair) copy() error {
	_, err := p.try(transfer.Image{From: "team/app", To: "team/app", Digest: packed(p.from.Tag("team/app", "v1"))})
	return err
}

// expectCopied copies the image, and expects that at most the given number of MiB has been sent in all.
func (p *uploadPair) expectCopied(atMost int64) {
	p.Helper()
	err := p.copy()
	if got := p.to.Content("team/app", p.layer); err != nil || !bytes.Equal(got, p.content) || p.sent.Load() > atMost*mib {
		p.Errorf("got %v and %d bytes, after sending %d with\n%s", err, len(got), p.sent.Load(), strings.Join(p.to.Requests(), "\n"))
	}
}

// onChunk applies a fault to the upload requests whose Content-Range starts with prefix, the given number of times.
func (p *uploadPair) onChunk(prefix string, times int, f remotetest.Fault) (undo func()) {
	return p.to.Fail("", "upload", 0, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if chunk := r.Header.Get("Content-Range"); chunk == "" || !strings.HasPrefix(chunk, prefix) || times == 0 {
			next.ServeHTTP(w, r)
			return
		}
		times--
		f(w, r, next)
	})
}

var secondChunk, lastChunk = fmt.Sprint(8*mib, "-"), fmt.Sprint(16*mib, "-")

// loseResponse lets the registry handle a request and then breaks the connection.
func loseResponse(_ http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

// breakAfter breaks the connection of a request whose body has more than n bytes.
func breakAfter(n int64) remotetest.Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.ContentLength > n {
			r.Body = io.NopCloser(io.MultiReader(io.LimitReader(r.Body, n), iotest.ErrReader(io.ErrUnexpectedEOF)))
		}
		next.ServeHTTP(w, r)
	}
}

func TestInterruptedUploadContinuesAtTheTargetsOffset(t *testing.T) {
	quay := remotetest.Options{Profile: remotetest.Quay, User: "u", Password: "p"}
	for name, c := range map[string]struct {
		to    remotetest.Options
		chunk string
		fault remotetest.Fault
		sent  int64
	}{
		"broken chunk":         {chunk: secondChunk, fault: breakAfter(mib), sent: 19},
		"lost response":        {chunk: secondChunk, fault: loseResponse, sent: 18},
		"lost commit response": {chunk: lastChunk, fault: loseResponse, sent: 18},
		"503":                  {chunk: secondChunk, fault: remotetest.Status(503), sent: 18},
		"Quay's offset":        {to: quay, chunk: lastChunk, fault: remotetest.Down(), sent: 19},
	} {
		withUploads(t, c.to, largeLayer(), func(p *uploadPair) {
			p.Log(name)
			if c.to.Profile != nil {
				p.to.AddRepository("team/app")
			}
			p.onChunk(c.chunk, 1, c.fault)
			if p.expectCopied(c.sent); p.to.Count("POST", "") != 2 {
				p.Errorf("%s: the upload started again: %q", name, p.to.Requests())
			}
		})
	}
}

func TestChunksShrinkUntilTheyPass(t *testing.T) {
	withUploads(t, remotetest.Options{}, largeLayer()[:8e6], func(p *uploadPair) {
		p.onChunk("", -1, breakAfter(3e6))
		p.expectCopied(11)
	})
}

func TestALaterCopyContinuesAnUpload(t *testing.T) {
	for _, gone := range []bool{false, true} {
		withUploads(t, remotetest.Options{}, largeLayer(), func(p *uploadPair) {
			ctx, cancel := context.WithCancel(p.Context())
			defer cancel()
			undo := p.onChunk(lastChunk, 1, func(http.ResponseWriter, *http.Request, http.Handler) { cancel(); panic(http.ErrAbortHandler) })
			if _, err := transfer.New(p.config).Copy(ctx, transfer.Image{From: "team/app", To: "team/app", Tag: "v1"}); !errors.Is(err, context.Canceled) {
				p.Fatalf("got %v", err)
			}
			if undo(); gone {
				p.to.Fail("GET", "/uploads/", 1, remotetest.Status(404))
				p.expectCopied(34)
				return
			}
			p.expectCopied(18)
			if got := p.from.BytesSent(); got > 19*mib {
				p.Errorf("%d bytes were read from the source", got)
			}
		})
	}
}

func TestUploadHonorsTheMinimumChunkLength(t *testing.T) {
	withUploads(t, remotetest.Options{}, largeLayer(), func(p *uploadPair) {
		var lengths []int64
		p.to.Fail("POST", "", 0, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			w.Header().Set("OCI-Chunk-Min-Length", "10000000")
			next.ServeHTTP(w, r)
		})
		p.to.Fail("PATCH", "", 0, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			lengths = append(lengths, r.ContentLength)
			next.ServeHTTP(w, r)
		})
		if p.expectCopied(18); !slices.Equal(lengths, []int64{16 * mib}) {
			p.Errorf("chunks of %d bytes", lengths)
		}
	})
}

func TestLargeLayersArriveAtServicesThatMishandleChunks(t *testing.T) {
	for _, profile := range []*remotetest.Profile{remotetest.GHCR, remotetest.ECR, remotetest.ArtifactRegistry, remotetest.Artifactory} {
		withUploads(t, remotetest.Options{Profile: profile, User: "u", Password: "p"}, largeLayer(), func(p *uploadPair) {
			p.Log(profile.Name)
			p.to.AddRepository("team/app")
			p.expectCopied(35)
			p.to.Remove("team/app", p.layer.String())
			p.sent.Store(0)
			p.expectCopied(18) // chunks that failed are not tried again
		})
	}
}

func TestATruncatedBlobIsNotTakenForACopiedOne(t *testing.T) {
	withUploads(t, remotetest.Options{Profile: remotetest.Artifactory, User: "u", Password: "p"}, largeLayer(), func(p *uploadPair) {
		p.onChunk(lastChunk, 1, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			next.ServeHTTP(w, r)
			p.to.Fail("HEAD", "/blobs/", 1, remotetest.Status(503))
		})
		if err := p.copy(); !transfer.Passing(err) {
			p.Fatalf("got %v", err)
		}
		p.expectCopied(35)
	})
}

func TestAResumedUploadOfCorruptContentIsNotCommitted(t *testing.T) {
	withUploads(t, remotetest.Options{}, largeLayer(), func(p *uploadPair) {
		source := p.config.Source
		p.config.Source = uncheckedSource{source, packed(p.layer), func(b []byte) []byte { b[0] = 'x'; return b }}
		undo := p.onChunk(secondChunk, -1, remotetest.Status(503))
		if err := p.copy(); !transfer.Passing(err) {
			p.Fatalf("got %v", err)
		}
		undo()
		p.config.Source = source
		if err := p.copy(); !errors.Is(err, remote.ErrCorrupt) || !strings.Contains(err.Error(), "the received content has digest") {
			p.Errorf("got %v", err)
		}
		p.sent.Store(0)
		p.expectCopied(18)
	})
}

func TestADownloadSurvivesManyInterruptions(t *testing.T) {
	withUploads(t, remotetest.Options{}, largeLayer()[:9*mib], func(p *uploadPair) {
		requests := 0
		p.from.Fail("GET", p.layer.String(), 0, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if requests++; requests == 5 {
				panic(http.ErrAbortHandler)
			}
			next.ServeHTTP(&breakingWriter{w, 64 << 10}, r)
		})
		p.expectCopied(10)
	})
}

// breakingWriter breaks the connection once left bytes have been written.
type breakingWriter struct {
	http.ResponseWriter
	left int
}

func (b *breakingWriter) Write(p []byte) (int, error) {
	if b.left <= 0 {
		panic(http.ErrAbortHandler)
	}
	b.left -= len(p)
	return b.ResponseWriter.Write(p)
}
