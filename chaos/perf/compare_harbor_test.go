package perf

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Harbor consists of several servers, so the comparison uses one that is already running. chaos/README.md lists the variables.
var peerHarbor = os.Getenv("PEER_HARBOR")

// harborTurn is longer than other turns, because one push to Harbor can take seconds under load.
const harborTurn = 5 * time.Second

// harborContender returns the running Harbor.
func (h *comparison) harborContender() *contender {
	name, password, ok := strings.Cut(os.Getenv("PEER_HARBOR_LOGIN"), ":")
	pids := strings.Fields(os.Getenv("PEER_HARBOR_PIDS"))
	if !ok || len(pids) == 0 {
		h.t.Fatal("PEER_HARBOR requires PEER_HARBOR_LOGIN=NAME:SECRET and PEER_HARBOR_PIDS")
	}
	e := h.enter("Harbor", nil, peerHarbor)
	e.client.Authorization = harness.Account{Name: name, Password: password}.BasicAuth()
	e.pids = pids
	return e
}

func (h *comparison) tokenPushes(clients int) func() bench.Load {
	return func() bench.Load {
		title := fmt.Sprintf("push small images, %d at once", clients)
		return h.withToken(title, func(ctx context.Context, c *bench.Client, image bench.Image) bench.Work {
			return bench.For(ctx, clients, turnDuration(harborTurn), c.SmallPushesTo(image.Repository, image.Layer))
		})
	}
}

func (h *comparison) tokenManifests() bench.Load {
	return h.withToken("GET a manifest by tag, 64 at once", func(ctx context.Context, c *bench.Client, image bench.Image) bench.Work {
		return c.Hammer(ctx, hammerOf(image, harborTurn))
	})
}

// withToken returns a load in which each turn gets a new repository with one image, and a client with a bearer token for
// that repository. Docker also uses tokens. With a password in every request, the load would measure Harbor's password hash.
func (h *comparison) withToken(title string, turn func(context.Context, *bench.Client, bench.Image) bench.Work) bench.Load {
	memory := bench.PeakMemory()
	memory.Name = "MiB after the load, all processes, PSS"
	return bench.Load{Title: title, Figures: []bench.Figure{bench.Rate(), bench.Tail(), memory}, Sides: h.each(func(e *contender) bench.Side {
		client := h.enter(e.name, h.trust, e.addrs...).client
		var image bench.Image
		return bench.Side{
			Name: e.name,
			Prepare: func(ctx context.Context) error {
				image = bench.NewImage("bench/"+strings.ToLower(rand.Text()), "latest", h.layer(smallLayer))
				token, err := e.client.Token(ctx, image.Repository)
				if err != nil {
					return err
				}
				client.Authorization = "Bearer " + token
				return client.PushImage(ctx, image)
			},
			Turn: func(ctx context.Context) bench.Work { return turn(ctx, client, image) },
			Meter: func() func() bench.Cost {
				syscall.Sync() // flush the previous turn's writes
				return func() bench.Cost { return bench.Cost{Memory: h.proportionalMemory(e)} }
			},
		}
	})}
}

// proportionalMemory returns the proportional set size (PSS) of a contender in bytes. A sum of resident sizes would count
// PostgreSQL's shared buffers once for each connection.
func (h *comparison) proportionalMemory(e *contender) (sum int64) {
	for _, pid := range e.pids {
		size, err := processTreeMemory(pid)
		harness.Must(h.t, err)
		sum += size
	}
	return sum
}

// processTreeMemory returns the PSS of a process and its descendants in bytes.
func processTreeMemory(pid string) (int64, error) {
	rollup, err := os.ReadFile(filepath.Join("/proc", pid, "smaps_rollup"))
	if err != nil {
		return 0, err
	}
	var kib int64
	_, rest, _ := strings.Cut(string(rollup), "\nPss:")
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		return 0, fmt.Errorf("read the memory of process %s: %w", pid, err)
	}
	children, err := os.ReadFile(filepath.Join("/proc", pid, "task", pid, "children"))
	if err != nil {
		return 0, err
	}
	sum := kib << 10
	for child := range strings.FieldsSeq(string(children)) {
		size, _ := processTreeMemory(child) // the child may have exited
		sum += size
	}
	return sum, nil
}
