package bench

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
)

// Image is a single-layer image with a manifest of typical size.
type Image struct {
	Repository, Tag string
	Layer           *Layer
	Manifest        []byte
}

// NewImage returns an image that contains the layer.
func NewImage(repo, tag string, l *Layer) Image {
	return Image{Repository: repo, Tag: tag, Layer: l, Manifest: manifestOf(l, strings.Repeat("x", 1500))}
}

// NewMinimalImage is like NewImage, but the manifest has about 400 bytes instead of 2 KB.
func NewMinimalImage(repo, tag string, l *Layer) Image {
	return Image{Repository: repo, Tag: tag, Layer: l, Manifest: manifestOf(l, "")}
}

// Path returns the URL path of the image's manifest.
func (i Image) Path() string { return ManifestPath(i.Repository, i.Tag) }

// PushImage pushes an image for loads to read.
func (c *Client) PushImage(ctx context.Context, i Image) error {
	return c.nextEndpoint().pushImage(ctx, i.Repository, i.Tag, i.Layer, i.Manifest)
}

// ManifestReads returns an operation that reads the image's manifest by tag. Unlike Hammer, it uses net/http.
func (c *Client) ManifestReads(i Image) Operation {
	return func(ctx context.Context) (Done, error) {
		return Done{Bytes: int64(len(i.Manifest))}, c.nextEndpoint().readManifest(ctx, i)
	}
}

func (d endpoint) readManifest(ctx context.Context, i Image) error {
	manifest, _, err := d.get(ctx, i.Path())
	if err == nil && !bytes.Equal(manifest, i.Manifest) {
		return fmt.Errorf("GET %s: got the wrong manifest", i.Path())
	}
	return err
}

// SmallPushes returns an operation that pushes a unique image with a unique tag. All images go to one new repository, and
// their layers have the size of like.
func (c *Client) SmallPushes(like *Layer) Operation { return c.SmallPushesTo(newRepository(), like) }

// SmallPushesTo is like SmallPushes, but pushes to the given repository.
func (c *Client) SmallPushesTo(repo string, like *Layer) Operation {
	return func(ctx context.Context) (Done, error) { return c.nextEndpoint().pushSmall(ctx, repo, like) }
}

func newRepository() string { return "bench/" + strings.ToLower(rand.Text()) }

func (d endpoint) pushSmall(ctx context.Context, repo string, like *Layer) (Done, error) {
	l, err := like.Another()
	if err != nil {
		return Done{}, err
	}
	return Done{Bytes: l.Size}, d.pushImage(ctx, repo, rand.Text(), l, manifestOf(l, ""))
}

// Push returns an operation that streams a layer. Its latency is that of the final PUT.
func (c *Client) Push(repo string, l *Layer) Operation { return c.PushInChunks(repo, l, l.Size) }

// PushInChunks is like Push, but sends one request for every chunk bytes. All requests go to the same address.
func (c *Client) PushInChunks(repo string, l *Layer, chunk int64) Operation {
	return func(ctx context.Context) (Done, error) {
		last, err := c.nextEndpoint().pushBlob(ctx, repo, l.Digest, l.Reader(), chunk)
		return Done{Bytes: l.Size, Waited: last}, err
	}
}

// Pull returns an operation that reads a whole layer from path.
func (c *Client) Pull(path string, l *Layer) Operation {
	return func(ctx context.Context) (Done, error) { return c.nextEndpoint().pull(ctx, path, l, 0, l.Size) }
}

// Ranges returns an operation that reads length bytes of a layer, as a client that loads images lazily does. The offsets
// are scattered, and the same for every server.
func (c *Client) Ranges(path string, l *Layer, length int64) Operation {
	const stride = 7_368_787 // a prime
	var next atomic.Int64
	return func(ctx context.Context) (Done, error) {
		return c.nextEndpoint().pull(ctx, path, l, next.Add(stride)%(l.Size-length+1), length)
	}
}

// Mix returns an operation that pulls an image (manifest and layer) 19 times out of 20, and otherwise pushes a small one.
// Each call uses a new connection, like a new client process, and does not retry.
func (c *Client) Mix(pulled Image, like *Layer) Operation {
	repo := newRepository()
	var count atomic.Int64
	return func(ctx context.Context) (Done, error) {
		own := NewClient(c.tlsConfig, c.addr())
		own.buffers, own.Authorization = c.buffers, c.Authorization
		defer own.Close()
		d := own.nextEndpoint()
		if count.Add(1)%20 == 0 {
			return d.pushSmall(ctx, repo, like)
		}
		if err := d.readManifest(ctx, pulled); err != nil {
			return Done{}, err
		}
		return d.pull(ctx, BlobPath(pulled.Repository, pulled.Layer), pulled.Layer, 0, pulled.Layer.Size)
	}
}
