package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Traffic pushes and pulls whole images, and records the results.
type Traffic struct {
	URL string
	// PushInterval and PullInterval are the pauses of one client between two images.
	PushInterval, PullInterval time.Duration

	Mu           sync.Mutex // guards the fields below
	Images       []PushedImage
	Acks         []time.Time
	Pulls        int
	LongestPush  time.Duration
	Retries      []int // number of retries of each push that needed any
	CutPulls     int
	PushFailures []string
	Violations   []string
}

// PushedImage is an image whose push was acknowledged.
type PushedImage struct{ Repo, Tag, Digest string }

// MaxPushRetries is how often a failed push is retried. With exponential backoff that takes about half a minute: a leader
// failure costs seconds, and several times as much on a busy machine.
const MaxPushRetries = 7

// client returns the HTTP client of a pusher or puller. Every second one opens a connection for each request, so that the
// balancer rotates the nodes. Go retries a request by itself only on a reused connection.
func (f *Traffic) client(id int) *harness.Client {
	r := harness.NewClient(f.URL)
	r.HTTP.Transport.(*http.Transport).DisableKeepAlives = id%2 == 1
	return r
}

// RunPusher pushes images until ctx is done, and retries failed pushes.
func (f *Traffic) RunPusher(ctx context.Context, id int) {
	r := f.client(id)
	defer r.HTTP.CloseIdleConnections()
	repo := fmt.Sprintf("churn/writer%d", id)
	for i := 0; ctx.Err() == nil; i++ {
		began, retries := time.Now(), 0
		tag := fmt.Sprintf("t%d", i)
		digest, err := PushImage(context.WithoutCancel(ctx), r, repo, tag)
		for err != nil && retries < MaxPushRetries {
			f.pushFailed(repo, tag, err)
			time.Sleep(250 * time.Millisecond << retries)
			retries++
			digest, err = PushImage(context.WithoutCancel(ctx), r, repo, tag)
		}
		f.pushDone(PushedImage{repo, tag, digest}, err, retries, time.Since(began))
		harness.Sleep(ctx, f.PushInterval)
	}
}

func (f *Traffic) pushFailed(repo, tag string, err error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.PushFailures = append(f.PushFailures, fmt.Sprintf("%s push %s:%s: %v", time.Now().Format("15:04:05.000"), repo, tag, err))
}

func (f *Traffic) pushDone(image PushedImage, err error, retries int, took time.Duration) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if retries > 0 {
		f.Retries = append(f.Retries, retries)
	}
	if err != nil {
		f.Violations = append(f.Violations, fmt.Sprintf("push of %s:%s failed %d times: %v", image.Repo, image.Tag, retries+1, err))
		return
	}
	f.Images, f.Acks, f.LongestPush = append(f.Images, image), append(f.Acks, time.Now()), max(f.LongestPush, took)
}

// WaitForProgress waits until the given number of further pushes are acknowledged.
func (f *Traffic) WaitForProgress(within time.Duration, more int) error {
	f.Mu.Lock()
	from := len(f.Acks)
	f.Mu.Unlock()
	for end := time.Now().Add(within); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		f.Mu.Lock()
		now := len(f.Acks)
		f.Mu.Unlock()
		if now >= from+more {
			return nil
		}
	}
	return errors.New("the pushers do not go on")
}

// PushImage pushes an image with one layer and returns its digest. The layer has 2 MiB if the tag ends in 0, and 32 KiB
// otherwise.
func PushImage(ctx context.Context, r *harness.Client, repo, tag string) (string, error) {
	size := int64(32 << 10)
	if tag[len(tag)-1] == '0' {
		size = 2 << 20
	}
	layer, config := harness.RandomBytes(repo+tag, size), []byte(`{"image":"`+repo+":"+tag+`"}`)
	for _, content := range [][]byte{layer, config} {
		if err := r.PushBlob(ctx, repo, content); err != nil {
			return "", err
		}
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, config)),
		Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, layer)}}.Encode()
	return harness.DigestOf(body), r.PutManifest(ctx, repo, tag, harness.MediaManifest, body)
}

// RunPuller pulls acknowledged images until ctx is done; half of the pulls are of the newest. A pull may fail only because
// its connection broke, and must then succeed on a retry.
func (f *Traffic) RunPuller(ctx context.Context, id int) {
	r := f.client(id)
	defer r.HTTP.CloseIdleConnections()
	for ctx.Err() == nil {
		image, found := f.pick()
		for attempt := 0; found; attempt++ {
			digest, err := r.PullImage(context.WithoutCancel(ctx), image.Repo, image.Tag)
			if err == nil && digest != image.Digest {
				err = fmt.Errorf("got the digest %s, want %s", digest, image.Digest)
			}
			if f.pullDone(image, err, attempt) {
				break
			}
		}
		harness.Sleep(ctx, f.PullInterval)
	}
}

func (f *Traffic) pick() (PushedImage, bool) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if len(f.Images) == 0 {
		return PushedImage{}, false
	}
	if rand.IntN(2) == 0 {
		return f.Images[len(f.Images)-1], true
	}
	return f.Images[rand.IntN(len(f.Images))], true
}

func (f *Traffic) pullDone(image PushedImage, err error, attempt int) bool {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if err == nil {
		f.Pulls++
		return true
	}
	if clienttools.BrokenConnectionPattern.MatchString(err.Error()) && attempt < clienttools.MaxAttempts {
		f.CutPulls++
		return false
	}
	f.Violations = append(f.Violations, fmt.Sprintf("%s pull of %s:%s, attempt %d: %v", time.Now().Format("15:04:05.000"),
		image.Repo, image.Tag, attempt+1, err))
	return true
}

// LongestGap returns the longest time without an acknowledged push in an interval.
func (f *Traffic) LongestGap(from, until time.Time) time.Duration {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return GapsAfter(f.Acks, []time.Time{from}, until)[0]
}

// PullAll pulls every acknowledged image from a node, and returns the number of failures and the first five errors.
func (f *Traffic) PullAll(ctx context.Context, n *harness.Node) (failed int, first []error) {
	const parallel = 8
	var mu sync.Mutex
	var group sync.WaitGroup
	for p := range parallel {
		group.Go(func() {
			r := harness.NewClient(n.URL())
			defer r.HTTP.CloseIdleConnections()
			for i := p; i < len(f.Images); i += parallel {
				image := f.Images[i]
				digest, err := r.PullImage(ctx, image.Repo, image.Tag)
				if err == nil && digest == image.Digest {
					continue
				}
				mu.Lock()
				if failed++; failed <= 5 {
					first = append(first, fmt.Errorf("%s:%s is %q on %s, pushed was %s: %w", image.Repo, image.Tag, digest, n.Name, image.Digest, err))
				}
				mu.Unlock()
			}
		})
	}
	group.Wait()
	return failed, first
}
