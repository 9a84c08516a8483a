package perf

import (
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// turnDuration scales the duration of a timed turn.
func turnDuration(full time.Duration) time.Duration { return scaled(full, 100*time.Millisecond) }

// each returns a side for every registry.
func (h *comparison) each(side func(*contender) bench.Side) (sides []bench.Side) {
	for _, e := range h.registries {
		sides = append(sides, side(e))
	}
	return sides
}

// eachRelease returns a side for every release of Pontoon.
func (h *comparison) eachRelease(side func(*contender) bench.Side) (sides []bench.Side) {
	for _, e := range h.registries {
		if e.cluster != nil {
			sides = append(sides, side(e))
		}
	}
	return sides
}

// withPeakMemory adds the servers' memory to the figures of a load.
func withPeakMemory(load func() bench.Load) func() bench.Load {
	return func() bench.Load {
		l := load()
		l.Figures = append(l.Figures, bench.PeakProcessMemory(), bench.PeakMemory())
		return l
	}
}

// once wraps prepare so that it runs only before a side's first turn.
func once(prepare func(context.Context) error) func(context.Context) error {
	done := false
	return func(ctx context.Context) error {
		if done {
			return nil
		}
		done = true
		return prepare(ctx)
	}
}

// holding returns a preparation step that pushes an image to a contender once.
func holding(e *contender, image bench.Image) func(context.Context) error {
	return once(func(ctx context.Context) error { return e.client.PushImage(ctx, image) })
}

func (e *contender) leader() *harness.Node { return e.cluster.Leader(20 * time.Second) }

func (e *contender) follower() *harness.Node { return e.cluster.Others(e.leader())[0] }

func (h *comparison) smallPushes(clients int) func() bench.Load {
	return func() bench.Load {
		return bench.Load{Title: fmt.Sprintf("push small images, %d at once", clients), Figures: []bench.Figure{bench.Rate()},
			Sides: h.each(func(e *contender) bench.Side {
				return h.side(e, nil, func(ctx context.Context) bench.Work {
					return bench.For(ctx, clients, turnDuration(1500*time.Millisecond), e.client.SmallPushes(h.layer(smallLayer)))
				})
			})}
	}
}

func hammerOf(image bench.Image, during time.Duration) bench.Hammer {
	return bench.Hammer{
		Path:        image.Path(),
		Headers:     []string{"Accept: " + harness.MediaManifest},
		Want:        image.Manifest,
		Connections: 64,
		During:      turnDuration(during),
	}
}

func (h *comparison) manifests() bench.Load {
	image := bench.NewImage("bench/reads", "latest", h.layer(smallLayer))
	l := bench.Load{Title: "GET a manifest by tag, 64 at once", Figures: []bench.Figure{bench.Rate()},
		Sides: h.each(func(e *contender) bench.Side {
			return h.side(e, holding(e, image), func(ctx context.Context) bench.Work { return e.client.Hammer(ctx, hammerOf(image, time.Second)) })
		})}
	if h.s3 && !h.tls {
		l.Figures = append(l.Figures, bench.StoreRequests())
	}
	return l
}

// minimalManifests is the least favorable shape of manifest reads. The client takes half of the CPU time, and zot has
// little to parse.
func (h *comparison) minimalManifests() bench.Load {
	image := bench.NewMinimalImage("bench/minimal", "latest", h.layer(smallLayer))
	return bench.Load{Title: "GET a minimal manifest by tag with net/http, 64 at once", Figures: []bench.Figure{bench.Rate()},
		Sides: h.each(func(e *contender) bench.Side {
			return h.side(e, holding(e, image), func(ctx context.Context) bench.Work {
				return bench.For(ctx, 64, turnDuration(time.Second), e.client.ManifestReads(image))
			})
		})}
}

// singleNodeManifests compares one node with a server that sends the same bytes from a file.
func (h *comparison) singleNodeManifests(role string, which func(*contender) *harness.Node) func() bench.Load {
	return func() bench.Load {
		image := bench.NewImage("bench/reads", "latest", h.layer(smallLayer))
		plain, byTag := h.startFileServer("manifest", image.Manifest), hammerOf(image, 2*time.Second)
		file := byTag
		file.Path = "/manifest"
		sides := h.eachRelease(func(e *contender) bench.Side {
			return h.side(e, holding(e, image), func(ctx context.Context) bench.Work { return bench.NewClient(nil, which(e).Addr).Hammer(ctx, byTag) })
		})
		sides = append(sides, h.side(plain, nil, func(ctx context.Context) bench.Work { return plain.client.Hammer(ctx, file) }))
		return bench.Load{Title: "GET a manifest by tag from " + role + ", 64 at once", Figures: []bench.Figure{bench.Rate()}, Sides: sides}
	}
}

func (h *comparison) lists(title string, count int, list func(int) *bench.List) func() bench.Load {
	return func() bench.Load {
		count := scaled(count, 10)
		l := list(count)
		return bench.Load{Title: fmt.Sprintf(title, count), Figures: []bench.Figure{bench.Median("ms")}, Limit: 10 * time.Second,
			Sides: h.each(func(e *contender) bench.Side {
				fill := func(ctx context.Context) error {
					switch e.name {
					case bench.Distribution:
						return l.WriteDistribution(e.root)
					case bench.Zot:
						return l.WriteZot(e.root)
					}
					return l.Push(ctx, e.client)
				}
				return h.side(e, once(fill), func(ctx context.Context) bench.Work {
					return bench.For(ctx, 1, turnDuration(500*time.Millisecond), l.Read(e.client))
				})
			})}
	}
}

const (
	mixClients = 16
	mixTitle   = "95 % pulls and 5 % pushes, 16 at once"
)

// mixing returns sides that run the mixed load through HAProxy until meanwhile returns.
func (h *comparison) mixing(meanwhile func(*contender)) []bench.Side {
	image := bench.NewImage("bench/mix", "latest", h.layer(256<<10))
	return h.each(func(e *contender) bench.Side {
		if e.balancer == "" && e.absent == "" { // the peers support neither the PROXY protocol nor /readyz
			e.balancer = harness.StartBalancer(h.t, harness.LogDir(h.t), e.addrs, false,
				" send-proxy-v2", " check-send-proxy", "option httpchk GET /readyz", "http-check expect status 200")
		}
		client := bench.NewClient(h.trust, e.balancer)
		ready := func(ctx context.Context) error {
			if err := e.client.PushImage(ctx, image); err != nil {
				return err
			}
			defer client.Close()
			harness.Eventually(h.t, 20*time.Second, "the balancer to find "+e.name, func() error { return client.Answers(ctx, "/v2/") })
			return nil
		}
		return h.side(e, ready, func(ctx context.Context) bench.Work {
			return bench.While(ctx, mixClients, func() { meanwhile(e) }, client.Mix(image, h.layer(smallLayer)))
		})
	})
}

func (h *comparison) mix() bench.Load {
	return bench.Load{Title: mixTitle, Figures: []bench.Figure{bench.Rate(), bench.Tail()},
		Sides: h.mixing(func(*contender) { harness.Sleep(h.t.Context(), turnDuration(1500*time.Millisecond)) })}
}

// mixWithRestarts runs one round and reports no ratios. The turns are not comparable: each lasts as long as its restarts,
// and only Pontoon has other nodes that serve meanwhile.
func (h *comparison) mixWithRestarts() bench.Load {
	figures := []bench.Figure{bench.Rate(), bench.Tail(), bench.Failures()}
	for i := range figures {
		figures[i].NoRatio = true
	}
	return bench.Load{Title: mixTitle + ", while each process is restarted once", Figures: figures, Rounds: 1,
		Sides: h.mixing(func(e *contender) {
			harness.Sleep(h.t.Context(), turnDuration(500*time.Millisecond))
			e.restart()
			harness.Sleep(h.t.Context(), turnDuration(time.Second))
		})}
}
