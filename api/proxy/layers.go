package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	godigest "github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Size returns the size of an upstream layer without downloading it.
func (p *Proxy) Size(ctx context.Context, from *meta.Proxied, d meta.Digest) (int64, error) {
	j, err := p.sizes.join(p, from, string(d), func(ctx context.Context, f *fetcher, j *job[int64]) (err error) {
		j.result, err = f.stat(ctx, d)
		return err
	})
	if err != nil {
		return 0, err
	}
	return j.wait(ctx)
}

// stat confirms that the upstream's repository has a layer, and returns its size.
func (f *fetcher) stat(ctx context.Context, d meta.Digest) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
	defer cancel()
	size, err := f.client.StatBlob(ctx, f.from.Upstream, godigest.Digest(d.String()))
	if err == nil && size < 0 { // the upstream sends no Content-Length
		size = f.knownSize(ctx, d)
		if size < 0 {
			size, err = f.measure(ctx, d)
		}
	}
	return size, f.upstreamError(ctx, metav1.Noun_NOUN_BLOB, "blob "+d.String(), err)
}

// knownSize returns the size of a layer that the proxy has stored or that a cached manifest describes, or -1.
func (f *fetcher) knownSize(ctx context.Context, d meta.Digest) int64 {
	size := int64(-1)
	_ = f.viewLocal(ctx, func(v *meta.View) error { // after an error the layer is measured
		if _, row, err := v.Proxies().Sibling(f.from, d); err == nil {
			size = row.GetSize()
			return nil
		}
		manifest, err := v.Proxies().Lacking(f.from.Repository, d)
		if manifest == "" {
			return err
		}
		var image ocispec.Manifest
		body, err := v.ManifestBody(manifest)
		if err := cmp.Or(err, meta.UnmarshalManifest(body, &image)); err != nil {
			return err
		}
		for _, layer := range append(image.Layers, image.Config) {
			if layer.Digest.String() == d.String() && layer.Size > 0 {
				size = layer.Size
			}
		}
		return nil
	})
	return size
}

// measure reads a layer to count its bytes. The deadline of ctx limits how much it reads.
func (f *fetcher) measure(ctx context.Context, d meta.Digest) (int64, error) {
	in, _, err := f.client.OpenBlob(ctx, f.from.Upstream, godigest.Digest(d.String()), 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = in.Close() }() // read-only
	size, err := io.Copy(io.Discard, in)
	f.blobCount.fetched.Add(uint64(size))
	return size, err
}

// Layer is a layer that was missing from a repository.
type Layer struct {
	// Row locates the stored layer. During the download only its size is set.
	Row *metav1.Blob
	// Open reads the layer during the download, like blobs.Store.Open, and returns a blobs.Checked. It may return before
	// the range has arrived. It is nil once the layer is stored.
	Open func(ctx context.Context, offset, length int64) (io.ReadCloser, error)
	// Ended is closed when the download has ended, or as soon as it is known that the layer will not be stored. It is nil if the
	// layer is stored, or if a client that does not call Open at once could not read the layer during the download.
	Ended <-chan struct{}
}

// Layer starts or joins the download of a layer, and returns as soon as the layer can be read (PROXY-2).
func (p *Proxy) Layer(ctx context.Context, from *meta.Proxied, d meta.Digest) (Layer, error) {
	dl, err := p.readableDownload(ctx, from, d)
	if err != nil {
		return Layer{}, err
	}
	if row := dl.source.get().row; row != nil {
		return Layer{Row: row}, nil
	}
	layer := Layer{Row: &metav1.Blob{Size: dl.size}, Open: dl.open}
	if dl.relay == nil {
		layer.Ended = dl.decided
	}
	return layer, nil
}

// readableDownload starts or joins the download of a layer, and waits until it can be opened.
func (p *Proxy) readableDownload(ctx context.Context, from *meta.Proxied, d meta.Digest) (*download, error) {
	j, err := p.joinDownload(from, d)
	if err != nil {
		return nil, err
	}
	dl, err := j.wait(ctx)
	if err != nil && (dl == nil || !dl.passedThrough) {
		return nil, err
	}
	return dl, nil
}

func (p *Proxy) joinDownload(from *meta.Proxied, d meta.Digest) (*job[*download], error) {
	return p.layers.join(p, from, string(d), func(ctx context.Context, f *fetcher, j *job[*download]) error {
		started, decided := make(chan struct{}), make(chan struct{})
		j.result = &download{
			fetcher: f, digest: d, lock: lockName(from.Proxy.GetRepositories(), d),
			started: started, ended: j.done, markStarted: sync.OnceFunc(func() { close(started) }),
			decided: decided, markDecided: sync.OnceFunc(func() { close(decided) }),
		}
		defer j.result.markDecided()
		err := j.result.run(ctx, j.markReady)
		j.forget = j.result.passedThrough
		return err
	})
}

// download is the job that fetches one layer on one node.
type download struct {
	*fetcher
	digest meta.Digest
	// lock is the name of the cluster lock. It is the same for all repositories of the proxy, because they share layers.
	lock string
	// started is closed by markStarted when the first bytes have arrived. ended is closed when the job is done.
	started, ended <-chan struct{}
	markStarted    func()
	// decided is closed by markDecided when the layer is stored, or is not expected to be.
	decided     <-chan struct{}
	markDecided func()
	// passedThrough is true if clients could read the layer although it was not stored. The job's error then does not apply to later
	// clients, which download the layer again. It is set before ended is closed.
	passedThrough bool
	// source is where the bytes currently come from.
	source sourceState

	// size and arrival are set before the job is marked ready. arrival is the cache entry that is filled during the
	// download.
	size    int64
	arrival *cache.Arrival
	// relay is set, also before the job is marked ready, for a large layer that has no room in the cache.
	relay *relay
}

// run downloads the layer, or mounts it from another repository of the proxy, and sets the final source.
func (dl *download) run(ctx context.Context, markReady func()) (err error) {
	var source string
	var row *metav1.Blob
	unusable := dl.unusableKey(ctx)
	present := func(v *meta.View) (_ bool, err error) {
		source, row, err = v.Proxies().Sibling(dl.from, dl.digest)
		found, err := exists(err)
		return found && row.GetKey() != unusable, err
	}
	if dl.size, err = dl.stat(ctx, dl.digest); err != nil { // even if another repository has it, the upstream must confirm it (PROXY-5)
		return err
	}
	lock := fetchLock{
		fetcher:  dl.fetcher,
		lock:     dl.lock,
		present:  present,
		onHolder: func(node string) { dl.source.set(layerSource{node: node}) },
	}
	found, _, err := lock.check(ctx)
	if !found && err == nil {
		dl.arrival = dl.cfg.Cache.Arrive(dl.layer(dl.newArrivalReader))
		if dl.repo.Resumes(dl.size) && !dl.arrival.Alive() {
			dl.relay = &relay{}
		}
		if dl.exceedsQuota(ctx, dl.digest, dl.size) { // a node that does not hold the lock would find out only after lingerTime
			dl.markDecided()
		}
		if dl.size > 0 {
			markReady()
		}
		defer dl.arrival.Close()
		err = lock.fetchOnce(ctx, func() error {
			if err := dl.fetch(ctx); err != nil {
				return err
			}
			return dl.viewLocal(ctx, func(v *meta.View) (err error) {
				source, row, err = v.Proxies().Sibling(dl.from, dl.digest)
				return err
			})
		})
	}
	if err != nil {
		err = dl.clientError(ctx, err)
		dl.source.set(layerSource{err: err})
		return err
	}
	dl.source.set(layerSource{row: row})
	if source != dl.from.Repository {
		if _, err := dl.repo.Mount(ctx, dl.digest, source); err != nil {
			dl.reportNotStored(ctx, "blob "+dl.digest.String(), err)
		}
	}
	return nil
}

// unusableKey returns the storage key of the layer if it is stored but cannot be read, and otherwise "".
func (dl *download) unusableKey(ctx context.Context) string {
	var row *metav1.Blob
	err := dl.viewLocal(ctx, func(v *meta.View) (err error) {
		row, err = v.BlobLocation(dl.digest)
		return err
	})
	if err != nil || dl.repo.CheckReachable(ctx, dl.digest) == nil {
		return ""
	}
	return row.GetKey()
}

func (dl *download) layer(open func(ctx context.Context, offset, length int64) (io.ReadCloser, error)) blobs.Layer {
	return blobs.Layer{Digest: dl.digest.String(), Size: dl.size, Open: open}
}

// fetch downloads and stores the layer. It runs on the node that holds the lock.
func (dl *download) fetch(ctx context.Context) error {
	dl.arrival.Lend(dl.lock)
	resumes := dl.repo.Resumes(dl.size)
	var saved int64
	if resumes {
		saved, _ = dl.repo.SavedBytes(ctx, dl.digest) // after an error, the arrival downloads those bytes again
	}
	if dl.relay != nil {
		sleep(ctx, joinWait)
	}
	dl.source.set(layerSource{upstream: true, saved: saved})
	// Retry only while saved bytes or a local copy avoid a second download.
	err := retryPush(ctx, func() error { return dl.store(ctx) }, func() bool { return resumes || dl.arrival.Alive() })
	switch sourceErr := dl.source.get().err; {
	case err == nil || sourceErr != nil:
		return cmp.Or(sourceErr, err)
	case meta.KindOf(err) == metav1.Kind_KIND_INVALID && meta.NounOf(err) == metav1.Noun_NOUN_DIGEST: // only the push has hashed all bytes
		mismatch := fmt.Errorf("the content does not match the digest: %w", blobs.ErrCorrupt)
		return dl.upstreamError(ctx, metav1.Noun_NOUN_BLOB, "blob "+dl.digest.String(), mismatch)
	case errors.Is(err, blobs.ErrCorrupt) && errors.As(err, new(*push.ReadError)):
		return dl.upstreamError(ctx, metav1.Noun_NOUN_BLOB, "blob "+dl.digest.String(), err)
	}
	// The store or the quota is full. Clients are still served, and other nodes read from this one while it holds the
	// lock.
	dl.reportNotStored(ctx, "blob "+dl.digest.String(), err)
	dl.markDecided()
	dl.arrival.Wait(ctx)
	if dl.arrival.Alive() {
		dl.passedThrough = sleep(ctx, lingerTime) // a node that is stopping starts no other download
	}
	return err
}

// exceedsQuota reports whether the project's quota would reject a layer.
func (f *fetcher) exceedsQuota(ctx context.Context, d meta.Digest, size int64) bool {
	return push.OverQuota(f.viewLocal(ctx, func(v *meta.View) error { return v.Quotas().AdmitUpload(f.from.Repository, d, size, size) }))
}

// lingerTime is how long a layer that could not be stored stays available to concurrent requests.
const lingerTime = 5 * time.Second

// store pushes the layer by reading the arrival. If the arrival fails, the read continues from the upstream. A large layer starts
// after the bytes that an earlier attempt on any node has saved.
func (dl *download) store(ctx context.Context) error {
	var in io.ReadCloser
	defer func() {
		if in != nil {
			_ = in.Close() // read-only
		}
	}()
	return dl.repo.ResumeBlob(ctx, dl.digest, dl.size, func(offset int64, _ []byte) (_ io.Reader, err error) {
		if in, err = dl.arrival.Open(ctx, dl.layer(dl.newReader), offset, dl.size-offset); err == nil && dl.relay != nil {
			in = dl.relay.begin(ctx, in, offset)
		}
		return in, err
	})
}

func (dl *download) openStored(ctx context.Context, row *metav1.Blob, offset, length int64) (io.ReadCloser, error) {
	source, err := dl.cfg.Source(row.GetStore())
	if err != nil {
		return nil, err
	}
	return source.Open(ctx, row.GetKey(), offset, length)
}
