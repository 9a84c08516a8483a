package bench

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
)

// Image has one layer, and a manifest of a usual size.
type Image struct {
	Repository, Tag string
	Layer           *Layer
	Manifest        []byte
}

// NewImage is the image of a layer.
func NewImage(repo, tag string, l *Layer) Image {
	return Image{Repository: repo, Tag: tag, Layer: l, Manifest: manifestOf(l, strings.Repeat("x", 1500))}
}

// Path is where a registry has the manifest.
func (i Image) Path() string { return ManifestPath(i.Repository, i.Tag) }

// PushImage pushes an image for loads to read.
func (c *Client) PushImage(ctx context.Context, i Image) error {
	return c.door().pushImage(ctx, i.Repository, i.Tag, i.Layer, i.Manifest)
}

// SmallPushes pushes images that nobody has seen, each with a layer like this one and a tag of its own, to one new repository.
func (c *Client) SmallPushes(like *Layer) Operation {
	repo := newRepository()
	return func(ctx context.Context) (Done, error) { return c.door().pushSmall(ctx, repo, like) }
}

func newRepository() string { return "bench/" + strings.ToLower(rand.Text()) }

func (d door) pushSmall(ctx context.Context, repo string, like *Layer) (Done, error) {
	l, err := like.Another()
	if err != nil {
		return Done{}, err
	}
	return Done{Bytes: l.Size}, d.pushImage(ctx, repo, rand.Text(), l, manifestOf(l, ""))
}

// Push streams a layer. Its latency is that of the final PUT.
func (c *Client) Push(repo string, l *Layer) Operation {
	return func(ctx context.Context) (Done, error) {
		last, err := c.door().pushBlob(ctx, repo, l.Digest, l.Reader(), true)
		return Done{Bytes: l.Size, Waited: last}, err
	}
}

// Pull reads a whole layer from a path.
func (c *Client) Pull(path string, l *Layer) Operation {
	return func(ctx context.Context) (Done, error) { return c.door().pull(ctx, path, l, 0, l.Size) }
}

// Ranges reads so many bytes from one place of a layer after the other, as a client does that loads an image lazily. The places
// are scattered, and the same for each server.
func (c *Client) Ranges(path string, l *Layer, length int64) Operation {
	const stride = 7_368_787 // a prime
	var next atomic.Int64
	return func(ctx context.Context) (Done, error) {
		return c.door().pull(ctx, path, l, next.Add(stride)%(l.Size-length+1), length)
	}
}

// Mix pulls an image, manifest and layer, 19 times in 20, and else pushes a small one. Each operation has a new connection,
// as each run of a client has, and repeats no request.
func (c *Client) Mix(pulled Image, like *Layer) Operation {
	repo := newRepository()
	var count atomic.Int64
	return func(ctx context.Context) (Done, error) {
		own := NewClient(c.trust, c.addr())
		own.buffers = c.buffers
		defer own.Close()
		d := own.door()
		if count.Add(1)%20 == 0 {
			return d.pushSmall(ctx, repo, like)
		}
		manifest, _, err := d.get(ctx, pulled.Path())
		if err == nil && !bytes.Equal(manifest, pulled.Manifest) {
			err = fmt.Errorf("GET %s: another manifest came", pulled.Path())
		}
		if err != nil {
			return Done{}, err
		}
		return d.pull(ctx, BlobPath(pulled.Repository, pulled.Layer), pulled.Layer, 0, pulled.Layer.Size)
	}
}
