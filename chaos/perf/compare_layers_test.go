package perf

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

const (
	smallLayer = 4 << 10
	layersRepo = "bench/layers"
	// distance is the one-way latency. A line buffers at most 1 MiB per connection, which acts like a TCP window.
	distance = 25 * time.Millisecond
)

// layer returns a new, unique layer of the given size.
func (h *comparison) layer(size int64) *bench.Layer {
	if h.layers[size] == nil {
		l, err := bench.NewLayer(size)
		harness.Must(h.t, err)
		h.layers[size] = l
	}
	l, err := h.layers[size].Another()
	harness.Must(h.t, err)
	return l
}

func layerSize(full int64) int64 { return scaled(full, harness.MiB) }

func inMiB(size int64) string { return fmt.Sprintf("%d MiB", size/harness.MiB) }

// withS3 adds direct S3 access as a side, if the comparison uses S3 without TLS.
func (h *comparison) withS3(sides []bench.Side, side func(*contender) bench.Side) []bench.Side {
	if h.s3 && !h.tls {
		return append(sides, side(h.s3Alone))
	}
	return sides
}

// push pushes a new layer to a contender.
func (h *comparison) push(ctx context.Context, e *contender, l *bench.Layer) bench.Work {
	do := e.client.Push(layersRepo, l)
	if e == h.s3Alone {
		do = bench.PlainS3{Client: h.store.Client, Bucket: e.bucket}.Push(l)
	}
	w := bench.Once(ctx, 1, do)
	if w.Err == nil {
		e.layers[l.Size] = l
	}
	return w
}

// pushing returns a side that pushes one new layer in each turn.
func (h *comparison) pushing(size int64) func(*contender) bench.Side {
	return func(e *contender) bench.Side {
		var l *bench.Layer
		return h.side(e, func(context.Context) error { l = h.layer(size); return nil }, func(ctx context.Context) bench.Work { return h.push(ctx, e, l) })
	}
}

// pulling returns a side that reads a layer in each turn: a new one if fresh is set, and otherwise an existing one of that
// size.
func (h *comparison) pulling(
	size int64, fresh bool, turn func(ctx context.Context, e *contender, path string, l *bench.Layer) bench.Work,
) func(*contender) bench.Side {
	return func(e *contender) bench.Side {
		var path string
		prepare := func(ctx context.Context) (err error) {
			if path != "" && !fresh {
				return nil
			}
			if fresh || e.layers[size] == nil {
				if w := h.push(ctx, e, h.layer(size)); w.Err != nil {
					return w.Err
				}
			}
			if path = bench.BlobPath(layersRepo, e.layers[size]); e == h.s3Alone {
				path, err = bench.PlainS3{Client: h.store.Client, Bucket: e.bucket}.Path(ctx, e.layers[size])
			}
			if err != nil || fresh {
				return err
			}
			return bench.Once(ctx, 1, e.client.Pull(path, e.layers[size])).Err // warm the page cache
		}
		return h.side(e, prepare, func(ctx context.Context) bench.Work {
			defer h.limitLink()()
			return turn(ctx, e, path, e.layers[size])
		})
	}
}

func (h *comparison) layerPushes(size int64) func() bench.Load {
	return func() bench.Load {
		size := layerSize(size)
		return bench.Load{Title: "push a layer of " + inMiB(size), Figures: []bench.Figure{bench.Throughput()}, Sides: h.each(h.pushing(size))}
	}
}

// largePushes omits the peers, which would take two minutes and show nothing that layerPushes does not.
func (h *comparison) largePushes(size, small int64) func() bench.Load {
	return func() bench.Load {
		size, small, ours, last := layerSize(size), layerSize(small), h.registries[0], bench.Median("final PUT, ms")
		beside := h.pushing(small)(ours)
		beside.Name, beside.Only = "Pontoon with "+inMiB(small), last.Name
		return bench.Load{Title: "push a layer of " + inMiB(size), Figures: []bench.Figure{bench.Throughput(), last},
			Sides: append(h.withS3(h.eachRelease(h.pushing(size)), h.pushing(size)), beside)}
	}
}

// pullForASecond pulls a layer repeatedly with one client.
func pullForASecond(ctx context.Context, e *contender, path string, l *bench.Layer) bench.Work {
	return bench.For(ctx, 1, turnDuration(time.Second), e.client.Pull(path, l))
}

func (h *comparison) layerPulls(size int64) func() bench.Load {
	return func() bench.Load {
		side := h.pulling(layerSize(size), false, pullForASecond)
		return bench.Load{Title: "pull a layer of " + inMiB(layerSize(size)), Figures: []bench.Figure{bench.Throughput()}, Sides: h.withS3(h.each(side), side)}
	}
}

// parallelPulls is like layerPulls with two clients that read 8 KiB at a time, as io.Copy to io.Discard does. On a small machine, the
// clients then compete with the server for the CPU, so the servers differ less.
func (h *comparison) parallelPulls(size int64) func() bench.Load {
	return func() bench.Load {
		side := h.pulling(layerSize(size), false, func(ctx context.Context, e *contender, path string, l *bench.Layer) bench.Work {
			return bench.For(ctx, 2, turnDuration(2*time.Second), e.client.WithReadSize(8<<10).Pull(path, l))
		})
		return bench.Load{Title: "pull a layer of " + inMiB(layerSize(size)) + ", 2 at once with reads of 8 KiB",
			Figures: []bench.Figure{bench.Throughput()}, Sides: h.each(side)}
	}
}

// pullOnce returns a turn in which the clients each pull the layer once, concurrently.
func pullOnce(clients int) func(context.Context, *contender, string, *bench.Layer) bench.Work {
	return func(ctx context.Context, e *contender, path string, l *bench.Layer) bench.Work {
		defer e.client.Close()
		return bench.Once(ctx, clients, e.client.Pull(path, l))
	}
}

func (h *comparison) crowd(clients int, size int64) func() bench.Load {
	return func() bench.Load {
		return bench.Load{Title: fmt.Sprintf("%d clients pull one cold layer of %s", clients, inMiB(layerSize(size))),
			Figures: []bench.Figure{bench.Throughput(), bench.StoreReads(), bench.StoreBytes()},
			Sides:   h.each(h.pulling(layerSize(size), true, pullOnce(clients)))}
	}
}

// firstPulls compares pulls that fill the cache with pulls from a cluster that has no cache. Each client uses another node.
func (h *comparison) firstPulls(clients int, size int64) func() bench.Load {
	return func() bench.Load {
		if h.uncached == nil {
			h.uncached = h.startNodes("cache off", "uncached", false)
			h.warmUp(h.uncached)
		}
		side := h.pulling(layerSize(size), true, pullOnce(clients))
		return bench.Load{Title: fmt.Sprintf("pull a cold layer of %s, %d at once", inMiB(layerSize(size)), clients),
			Figures: []bench.Figure{bench.Throughput(), bench.StoreBytes()},
			Sides:   append(h.eachRelease(side), side(h.uncached), h.pulling(layerSize(size), false, pullOnce(clients))(h.s3Alone))}
	}
}

// hotPulls compares one node serving a cached layer with nginx serving it from a file.
func (h *comparison) hotPulls(size int64) func() bench.Load {
	return func() bench.Load {
		l := h.layer(layerSize(size))
		path := bench.BlobPath(layersRepo, l)
		nginx := h.startPeer("nginx", peerNginx, "/ready", func(p bench.Peer) ([]string, error) {
			args, err := p.Nginx()
			return args, errors.Join(err, os.WriteFile(filepath.Join(p.Root, "ready"), nil, 0o644))
		})
		sides := h.eachRelease(func(e *contender) bench.Side {
			one := h.enter(e.name, h.trust, e.follower().Addr)
			fill := func(ctx context.Context) error {
				if w := h.push(ctx, e, l); w.Err != nil {
					return w.Err
				}
				return bench.Once(ctx, 1, one.client.Pull(path, l)).Err
			}
			return h.side(e, once(fill), func(ctx context.Context) bench.Work { return pullForASecond(ctx, one, path, l) })
		})
		sides = append(sides, h.side(nginx, once(func(context.Context) error { return writeLayer(filepath.Join(nginx.root, path), l) }),
			func(ctx context.Context) bench.Work { return pullForASecond(ctx, nginx, path, l) }))
		return bench.Load{Title: "pull a hot layer of " + inMiB(l.Size), Figures: []bench.Figure{bench.Throughput()}, Sides: sides}
	}
}

func writeLayer(path string, l *bench.Layer) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	// Large writes create large pages in the page cache, which are sent faster.
	_, err = io.CopyBuffer(struct{ io.Writer }{file}, l.Reader(), make([]byte, harness.MiB))
	return errors.Join(err, file.Close())
}

// ranged returns a load in which 16 clients read ranges of a layer from each registry, using the client that way returns.
func (h *comparison) ranged(title string, way func(*contender) *bench.Client) bench.Load {
	const clients, length = 16, 256 << 10
	ways := map[*contender]*bench.Client{}
	for _, e := range h.registries {
		ways[e] = way(e)
	}
	return bench.Load{Title: "pull ranges of 256 KiB, 16 at once" + title, Figures: []bench.Figure{bench.Rate()},
		Sides: h.each(h.pulling(layerSize(32*harness.MiB), false, func(ctx context.Context, e *contender, path string, l *bench.Layer) bench.Work {
			return bench.For(ctx, clients, turnDuration(time.Second), ways[e].Ranges(path, l, length))
		}))}
}

func (h *comparison) ranges() bench.Load {
	return h.ranged("", func(e *contender) *bench.Client { return e.client })
}

func (h *comparison) distantClients() bench.Load {
	return h.ranged(", clients 50 ms away", func(e *contender) *bench.Client {
		var addrs []string
		for _, addr := range e.addrs {
			addrs = append(addrs, harness.NewLine(h.t, addr, proxy.Slow(distance, 0)).Addr())
		}
		return h.enter(e.name, h.trust, addrs...).client
	})
}
