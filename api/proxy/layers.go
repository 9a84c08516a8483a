package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Size answers the bytes of a layer that the upstream has, and fetches none of them.
func (p *Proxy) Size(ctx context.Context, from *meta.Proxied, d meta.Digest) (int64, error) {
	j, err := p.sizes.join(p, from, string(d), func(ctx context.Context, e *errand, j *job[int64]) (err error) {
		j.result, err = e.stat(ctx, d)
		return err
	})
	if err != nil {
		return 0, err
	}
	return j.wait(ctx)
}

func (e *errand) stat(ctx context.Context, d meta.Digest) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	size, err := e.client.StatBlob(ctx, e.from.Upstream, godigest.Digest(d.String()))
	if err == nil && size < 0 {
		err = errors.New("HEAD of a layer: the response has no length")
	}
	return size, e.asked(ctx, metav1.Noun_NOUN_BLOB, "blob "+d.String(), err)
}

// Layer is one that a repository lacked.
type Layer struct {
	// Row says where it is stored. While it arrives that has only its size.
	Row *metav1.Blob
	// Open reads it while it arrives, as blobs.Store does; the stream is a blobs.Checked. Nil once it is stored.
	Open func(ctx context.Context, offset, length int64) (io.ReadCloser, error)
}

// Layer has a layer fetched, and answers as soon as it can be read (PROXY-2).
func (p *Proxy) Layer(ctx context.Context, from *meta.Proxied, d meta.Digest) (Layer, error) {
	j, err := p.joinDownload(from, d)
	if err != nil {
		return Layer{}, err
	}
	dl, err := j.wait(ctx)
	if err != nil {
		return Layer{}, err
	}
	if row := dl.course.now().row; row != nil {
		return Layer{Row: row}, nil
	}
	return Layer{Row: &metav1.Blob{Size: dl.size}, Open: dl.open}, nil
}

func (p *Proxy) joinDownload(from *meta.Proxied, d meta.Digest) (*job[*download], error) {
	return p.layers.join(p, from, string(d), func(ctx context.Context, e *errand, j *job[*download]) error {
		j.result = &download{errand: e, digest: d, lock: lockName(from.Proxy.GetRepositories(), d), ended: j.done}
		return j.result.run(ctx, j.show)
	})
}

// download is the job of one layer on one node.
type download struct {
	*errand
	digest meta.Digest
	// lock is one for all repositories of the proxy, which share layers.
	lock  string
	ended <-chan struct{}
	// course is where its bytes come from now.
	course course

	// size and arrival are set before the job is shown.
	size    int64
	arrival *cache.Arrival
}

// run ends with a course that has a row or an error.
func (dl *download) run(ctx context.Context, show func()) (err error) {
	var source string
	var row *metav1.Blob
	had := func(v *meta.View) (_ bool, err error) {
		source, row, err = v.Proxies().Sibling(dl.from, dl.digest)
		return there(err)
	}
	if dl.size, err = dl.stat(ctx, dl.digest); err != nil { // also where a sibling has it (PROXY-5)
		return err
	}
	t := turn{errand: dl.errand, lock: dl.lock, had: had, follow: func(node string) { dl.course.set(leg{node: node}) }}
	found, _, err := t.see(ctx)
	if !found && err == nil {
		if dl.arrival = dl.cfg.Cache.Arrive(dl.layer(dl.feed)); dl.arrival.Alive() {
			show()
		}
		defer dl.arrival.Close()
		err = t.take(ctx, func() error {
			if err := dl.fetch(ctx); err != nil {
				return err
			}
			return dl.look(ctx, func(v *meta.View) (err error) { source, row, err = v.Proxies().Sibling(dl.from, dl.digest); return err })
		})
	}
	if err != nil {
		err = dl.told(ctx, err)
		dl.course.set(leg{err: err})
		return err
	}
	dl.course.set(leg{row: row})
	if source != dl.from.Repository {
		if _, err := dl.into.Mount(ctx, dl.digest, source); err != nil {
			dl.notKept(ctx, "blob "+dl.digest.String(), err)
		}
	}
	return nil
}

func (dl *download) layer(open func(ctx context.Context, offset, length int64) (io.ReadCloser, error)) blobs.Layer {
	return blobs.Layer{Digest: dl.digest.String(), Size: dl.size, Open: open}
}

// fetch is the part of the node that holds the lock.
func (dl *download) fetch(ctx context.Context) error {
	dl.arrival.Lend(dl.lock)
	dl.course.set(leg{upstream: true})
	err := persist(ctx, func() error { return dl.store(ctx) }, dl.arrival.Alive) // without a copy, another try would be another download
	switch failed := dl.course.now().err; {
	case err == nil || failed != nil:
		return cmp.Or(failed, err)
	case errors.Is(err, blobs.ErrCorrupt) && errors.As(err, new(*push.ReadError)):
		return dl.asked(ctx, metav1.Noun_NOUN_BLOB, "blob "+dl.digest.String(), err)
	}
	// The store is full, or the quota. Clients are served all the same, and other nodes follow for as long as the lock is held.
	dl.notKept(ctx, "blob "+dl.digest.String(), err)
	if dl.arrival.Wait(ctx); dl.arrival.Alive() {
		sleep(ctx, lendTime)
	}
	return err
}

// lendTime is for how long a layer that was not kept is still there for those who ask at about the same time.
const lendTime = 5 * time.Second

// store pushes the layer as one more reader of the arrival. If the disk fails, that reader goes on at the upstream.
func (dl *download) store(ctx context.Context) error {
	in, err := dl.arrival.Open(ctx, dl.layer(dl.feed), 0, dl.size)
	if err != nil {
		return &push.ReadError{Err: err}
	}
	defer func() { _ = in.Close() }() // only read
	return dl.into.Blob(ctx, dl.digest, dl.size, in)
}

// open is for clients, none of which ever asks the upstream: what the arrival does not give them, the store does when the job has ended.
func (dl *download) open(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	return dl.arrival.Open(ctx, dl.layer(func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		select {
		case <-dl.ended:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		last := dl.course.now()
		if last.row == nil {
			return nil, last.err
		}
		return dl.stored(ctx, last.row, offset, length)
	}), offset, length)
}

func (dl *download) stored(ctx context.Context, row *metav1.Blob, offset, length int64) (io.ReadCloser, error) {
	source, err := dl.cfg.Source(row.GetStore())
	if err != nil {
		return nil, err
	}
	return source.Open(ctx, row.GetKey(), offset, length)
}
