package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// imagePool holds the images of the run. Each has one owner, which pushes and deletes it repeatedly, so the last response to
// the owner determines whether it must exist (I1).
type imagePool struct {
	images []*poolImage

	mu    sync.Mutex // guards count and the state of the images
	count poolCounts
}

// poolCounts counts the operations on a pool.
type poolCounts struct {
	pushes, again, deletes, pulls, absent int
	uploaded, chunked, mounted, known     int
}

func (c poolCounts) String() string {
	return fmt.Sprintf("%d image pushes, %d of them of deleted content; %d deletions; %d pulls of whole images, %d of deleted ones that were not there; "+
		"blobs: %d uploaded, %d of them in chunks over several nodes, %d mounted, %d there already",
		c.pushes, c.again, c.deletes, c.pulls, c.absent, c.uploaded, c.chunked, c.mounted, c.known)
}

// poolImage is an image with fixed content that is alternately present and deleted.
type poolImage struct {
	repo, tag string
	blobs     [][]byte // config and layers
	body      []byte
	digest    string

	// The pool's mutex guards the fields below.
	state          presence
	pushedBefore   bool      // it has been pushed before
	version        int       // incremented on every change of state
	acked          time.Time // time of the last change of state
	uncertainUntil time.Time // until then, a request with an unknown outcome may still take effect
}

// presence is the state of an image as its owner knows it.
type presence int

const (
	absent  presence = iota // never pushed, or its deletion was acknowledged
	present                 // its push was acknowledged
	unknown                 // a push or deletion has started and is not acknowledged
)

const (
	// maxLateEffect is how long a request with an unknown outcome can still take effect. A paused node executes the requests in
	// its sockets when it resumes, and the leader may be paused next.
	maxLateEffect = 45 * time.Second
	imageRepos    = 4
	imageCount    = 120
	imageWorkers  = 6
	imagePullers  = 6
	sharedLayers  = 31
)

func newImagePool() *imagePool {
	s := &imagePool{}
	var shared [][]byte
	for i := range sharedLayers {
		shared = append(shared, harness.RandomBytes(fmt.Sprint("shared", i), int64(4_000+i)))
	}
	for i := range imageCount {
		m := &poolImage{repo: fmt.Sprintf("image/r%d", i%imageRepos), tag: fmt.Sprintf("t%d", i)}
		m.blobs = [][]byte{fmt.Appendf(nil, `{"image":"%s:%s"}`, m.repo, m.tag), harness.RandomBytes(fmt.Sprint("image", i), int64(1_000+300*i)), shared[i%sharedLayers]}
		config := harness.Describe(harness.MediaConfig, m.blobs[0])
		m.body = harness.Manifest{MediaType: harness.MediaManifest, Config: &config,
			Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, m.blobs[1]), harness.Describe(harness.MediaLayer, m.blobs[2])}}.Encode()
		m.digest = harness.DigestOf(m.body)
		s.images = append(s.images, m)
	}
	return s
}

func (s *imagePool) set(m *poolImage, to presence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.state, m.acked = to, time.Now()
	m.version++
	switch to {
	case present:
		if s.count.pushes++; m.pushedBefore {
			s.count.again++
		}
		m.pushedBefore = true
	case absent:
		s.count.deletes++
	}
}

// recordOutcome records the outcome of one of the owner's requests. While an unknown outcome can still take effect, the image is
// left alone: a late deletion would undo a later acknowledged push, and vice versa.
func (s *imagePool) recordOutcome(m *poolImage, o check.Operation) {
	if o.Outcome != check.Unknown {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	m.uncertainUntil = time.Now().Add(maxLateEffect)
}

func (s *imagePool) isSettled(m *poolImage) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().After(m.uncertainUntil)
}

func (s *imagePool) updateCounts(what func(*poolCounts)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	what(&s.count)
}

// stateOf returns an image's state and version. If the version is the same later, the state has held throughout.
func (s *imagePool) stateOf(m *poolImage) (presence, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return m.state, m.version
}

// inState returns the images that are in a state.
func (s *imagePool) inState(in presence) (images []*poolImage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.images {
		if m.state == in {
			images = append(images, m)
		}
	}
	return images
}

// runOwner pushes and deletes the images that belong to worker id.
func (v *workloadClient) runOwner(ctx context.Context, s *imagePool, id int) {
	var own []*poolImage
	for i := id; i < len(s.images); i += imageWorkers {
		own = append(own, s.images[i])
	}
	for i := 0; ctx.Err() == nil; i++ {
		m := own[v.rng.IntN(len(own))]
		if i < 3 { // push, delete and push one image first, so that a slow machine also gets that far
			m = own[0]
		}
		switch state, _ := s.stateOf(m); {
		case !s.isSettled(m):
		case state != present:
			v.pushImage(ctx, s, m)
		default:
			v.deleteImage(ctx, s, m)
			if v.rng.IntN(2) == 0 && s.isSettled(m) { // immediately, to race with GC
				v.pushImage(ctx, s, m)
			}
		}
		pause(ctx, 100*time.Millisecond)
	}
}

// pushImage retries until the push is acknowledged. If the run ends first, the image's state stays unknown.
func (v *workloadClient) pushImage(ctx context.Context, s *imagePool, m *poolImage) {
	s.set(m, unknown)
	if v.retryUntilCertain(ctx, func() bool { return v.attempt(ctx, s, m) }) {
		s.set(m, present)
	}
}

// attempt pushes an image once. Blobs that the registry has confirmed stay for the grace period, so the manifest must be
// accepted.
func (v *workloadClient) attempt(ctx context.Context, s *imagePool, m *poolImage) bool {
	asked := time.Now()
	for i, blob := range m.blobs {
		if !v.provideBlob(ctx, s, m.repo, blob, i == 1) {
			return false
		}
	}
	_, o := v.do(ctx, check.Operation{Class: check.PutManifest, Kind: "image-put", Repo: "images", Key: m.repo + ":" + m.tag, Input: m.digest},
		request{method: http.MethodPut, path: "/v2/" + m.repo + "/manifests/" + m.tag, header: contentType(harness.MediaManifest), body: m.body})
	s.recordOutcome(m, o)
	v.checkStatus(o, http.StatusCreated, http.StatusNotFound)
	if o.Outcome == check.Refused && time.Since(asked) < testbedGrace()*3/4 {
		v.workload.violation("I2", "push of %s:%s to %s was refused with %d, %v after its first question, though all that it names was confirmed: %.300s",
			m.repo, m.tag, o.Node, o.Status, time.Since(asked).Round(time.Millisecond), o.Error)
	}
	if o.Status == http.StatusCreated && hasRegionStores() {
		v.workload.checkTwoCopies(m, asked)
	}
	return o.Status == http.StatusCreated
}

// uploading records when an upload started, and how many S3 responses had been corrupted by then.
type uploading struct {
	workload *workload
	began    time.Time
	damaged  int64
	// hasChunks is true once a chunk was acknowledged.
	hasChunks bool
}

func (c *workload) uploading() uploading {
	return uploading{workload: c, began: time.Now(), damaged: c.testbed.corruptedResponses()}
}

// allowedStatuses returns the acceptable statuses for a request of the upload. 404 is acceptable only if an S3 response was
// corrupted meanwhile, if the upload may have expired, or if its chunks are in an unreachable regional store
// (deploy/docs/reference/regions.md).
func (u uploading) allowedStatuses(o check.Operation, status int) []int {
	isCorrupted := u.workload.testbed.corruptedResponses() != u.damaged
	mayBeExpired := time.Since(u.began) >= testbedUploadTTL-3*time.Second
	isCutOff := u.hasChunks && hasRegionStores() && strings.Contains(o.Error, "the store of its region is unreachable")
	if isCorrupted || mayBeExpired || isCutOff {
		return []int{status, http.StatusNotFound}
	}
	return []int{status}
}

// provideBlob provides a blob as real clients do: it checks whether the blob exists, may try to mount it, and otherwise uploads
// it.
func (v *workloadClient) provideBlob(ctx context.Context, s *imagePool, repo string, content []byte, chunks bool) bool {
	digest := harness.DigestOf(content)
	_, o := v.do(ctx, check.Operation{Class: check.PullByDigest, Kind: "blob-head", Repo: "images", Key: repo, Input: digest},
		request{method: http.MethodHead, path: "/v2/" + repo + "/blobs/" + digest})
	v.checkStatus(o, http.StatusOK, http.StatusNotFound)
	switch o.Status {
	case http.StatusOK:
		s.updateCounts(func(c *poolCounts) { c.known++ })
		return true
	case http.StatusNotFound:
	default:
		return false
	}
	path := "/v2/" + repo + "/blobs/uploads/"
	begin := v.workload.uploading()
	kind, begun := check.Kind("upload-open"), []int{http.StatusAccepted}
	if from := fmt.Sprintf("image/r%d", v.rng.IntN(imageRepos)); from != repo && v.rng.IntN(2) == 0 {
		path, kind, begun = path+"?mount="+digest+"&from="+from, check.BlobMount, append(begun, http.StatusCreated)
	}
	a, o := v.do(ctx, check.Operation{Class: check.UploadBlob, Kind: kind, Repo: "images", Key: repo, Input: digest}, request{method: http.MethodPost, path: path})
	v.checkStatus(o, begun...)
	switch a.Status {
	case http.StatusCreated:
		s.updateCounts(func(c *poolCounts) { c.mounted++ })
		return true
	case http.StatusAccepted:
	default:
		return false
	}
	location := a.Header.Get("Location")
	if chunks && v.rng.IntN(3) == 0 {
		half := len(content) / 2
		for _, cut := range [][2]int{{0, half}, {half, len(content)}} {
			header := contentType("application/octet-stream")
			header.Set("Content-Range", fmt.Sprintf("%d-%d", cut[0], cut[1]-1))
			asked := time.Now()
			a, o := v.do(ctx, check.Operation{Class: check.UploadBlob, Kind: "upload-patch", Repo: "images", Key: repo, Input: digest},
				request{method: http.MethodPatch, path: location, header: header, body: content[cut[0]:cut[1]]})
			v.checkStatus(o, begin.allowedStatuses(o, http.StatusAccepted)...)
			if a.Status != http.StatusAccepted {
				return false
			}
			location, begin.began = a.Header.Get("Location"), asked // each request renews the upload
			begin.hasChunks = true
		}
		s.updateCounts(func(c *poolCounts) { c.chunked++ })
		content = []byte{}
	}
	_, o = v.do(ctx, check.Operation{Class: check.UploadBlob, Kind: check.BlobPut, Repo: "images", Key: repo, Input: digest},
		request{method: http.MethodPut, path: harness.WithQuery(location, "digest="+digest), header: contentType("application/octet-stream"), body: content})
	v.checkStatus(o, begin.allowedStatuses(o, http.StatusCreated)...)
	if o.Status == http.StatusCreated {
		s.updateCounts(func(c *poolCounts) { c.uploaded++ })
	}
	return o.Status == http.StatusCreated
}

// deleteImage retries until the image is certainly deleted. Its push was acknowledged, so the first response must not be
// 404.
func (v *workloadClient) deleteImage(ctx context.Context, s *imagePool, m *poolImage) {
	s.set(m, unknown)
	first := true
	if v.retryUntilCertain(ctx, func() bool {
		_, o := v.do(ctx, check.Operation{Class: check.Delete, Kind: "image-delete", Repo: "images", Key: m.repo + ":" + m.tag, Input: m.digest},
			request{method: http.MethodDelete, path: "/v2/" + m.repo + "/manifests/" + m.digest})
		s.recordOutcome(m, o)
		v.checkStatus(o, http.StatusAccepted, http.StatusNotFound)
		if first && (o.Status == http.StatusAccepted || o.Status == http.StatusNotFound) {
			v.workload.countCheck("I1")
		}
		if first && o.Status == http.StatusNotFound {
			v.workload.violation("I1", "deletion of %s:%s (%s) at %s: it is not there, its push was acknowledged: %.300s", m.repo, m.tag, m.digest, o.Node, o.Error)
		}
		first = false
		return o.Status == http.StatusAccepted || o.Status == http.StatusNotFound
	}) {
		s.set(m, absent)
	}
}

// runPuller pulls random images, whether present or deleted.
func (v *workloadClient) runPuller(ctx context.Context, s *imagePool) {
	for ctx.Err() == nil {
		m := s.images[v.rng.IntN(len(s.images))]
		v.pullImage(ctx, s, m, m.tag)
		pause(ctx, 60*time.Millisecond)
	}
}

// pullImage pulls an image by tag or digest. It checks the responses only if the image's state did not change meanwhile.
func (v *workloadClient) pullImage(ctx context.Context, s *imagePool, m *poolImage, reference string) {
	state, turn := s.stateOf(m)
	class := check.PullByTag
	if v.rng.IntN(2) == 0 {
		reference, class = m.digest, check.PullByDigest
	}
	_, o := v.do(ctx, check.Operation{Class: class, Kind: "image-get", Repo: "images", Key: m.repo + ":" + reference, Input: m.digest},
		request{method: http.MethodGet, path: "/v2/" + m.repo + "/manifests/" + reference, header: acceptManifests, output: v.manifestOutput(m.repo+":"+m.tag, m.digest, false)})
	v.checkStatus(o, http.StatusOK, http.StatusNotFound)
	if now, later := s.stateOf(m); now != state || later != turn {
		return
	}
	switch answered := o.Status == http.StatusOK || o.Status == http.StatusNotFound; {
	case answered && state == present:
		v.workload.countCheck("I1")
	case answered && state == absent && m.pushedBefore:
		v.workload.countCheck("I7")
	}
	switch {
	case state == present && o.Status == http.StatusNotFound:
		v.workload.violation("I1", "%s:%s (%s) at %s: acknowledged %v before the request and not there: %.300s", m.repo, reference, m.digest, o.Node, time.Since(m.acked), o.Error)
	case state == absent && m.pushedBefore && o.Status == http.StatusOK && !o.Stale:
		v.workload.violation("I7", "%s:%s (%s) at %s: its deletion was acknowledged %v before and it is there", m.repo, reference, m.digest, o.Node, time.Since(m.acked))
	case state == absent && o.Status == http.StatusNotFound:
		s.updateCounts(func(c *poolCounts) { c.absent++ })
	}
	if state != present || o.Status != http.StatusOK {
		return
	}
	whole := true
	for _, i := range rand.Perm(len(m.blobs))[:2] {
		digest := harness.DigestOf(m.blobs[i])
		a, o := v.do(ctx, check.Operation{Class: check.PullByDigest, Kind: "layer-get", Repo: "images", Key: m.repo, Input: digest},
			request{method: http.MethodGet, path: "/v2/" + m.repo + "/blobs/" + digest})
		v.checkStatus(o, http.StatusOK, http.StatusNotFound)
		if now, later := s.stateOf(m); now != state || later != turn {
			return
		}
		if o.Status == http.StatusOK || o.Status == http.StatusNotFound {
			v.workload.countCheck("I2")
		}
		switch {
		case o.Status == http.StatusNotFound:
			v.workload.violation("I2", "blob %s of %s:%s at %s: the image is there and its blob is not: %.300s", digest, m.repo, m.tag, o.Node, o.Error)
		case o.Status == http.StatusOK && o.Outcome == check.Done && harness.DigestOf(a.Body) != digest:
			v.workload.violation("I3", "blob %s of %s:%s at %s came as %s, %d bytes", digest, m.repo, m.tag, o.Node, harness.DigestOf(a.Body), len(a.Body))
		}
		whole = whole && o.Outcome == check.Done && o.Status == http.StatusOK
	}
	if whole {
		s.updateCounts(func(c *poolCounts) { c.pulls++ })
	}
}

// runLister lists the tags of a repository, and checks those whose state did not change meanwhile.
func (v *workloadClient) runLister(ctx context.Context, s *imagePool) {
	for i := 0; ctx.Err() == nil; i++ {
		repo := fmt.Sprintf("image/r%d", v.rng.IntN(imageRepos))
		type seen struct {
			state presence
			turn  int
		}
		before := map[*poolImage]seen{}
		for _, m := range s.images {
			if m.repo == repo {
				state, turn := s.stateOf(m)
				before[m] = seen{state, turn}
			}
		}
		a, o := v.do(ctx, check.Operation{Class: check.List, Kind: check.TagList, Repo: "images", Key: repo},
			request{method: http.MethodGet, path: "/v2/" + repo + "/tags/list"})
		v.checkStatus(o, http.StatusOK, http.StatusNotFound)
		if o.Outcome == check.Done && (o.Status == http.StatusOK || o.Status == http.StatusNotFound) && !o.Stale {
			tags := namesIn(a.Body, "tags")
			for m, was := range before {
				state, turn := s.stateOf(m)
				if turn != was.turn || state == unknown {
					continue
				}
				if listed := slices.Contains(tags, m.tag); listed != (state == present) && m.pushedBefore {
					v.workload.violation("lists", "tags of %s at %s: %s listed %v, its state is %d since %v", repo, o.Node, m.tag, listed, state, time.Since(m.acked))
				}
			}
		}
		pause(ctx, 150*time.Millisecond)
	}
}

// TestUncertainImageIsNotReused checks that an unknown outcome blocks an image, even after later acknowledged requests.
func TestUncertainImageIsNotReused(t *testing.T) {
	s := newImagePool()
	m := s.images[0]
	s.recordOutcome(m, check.Operation{Outcome: check.Done})
	s.recordOutcome(m, check.Operation{Outcome: check.Refused})
	if !s.isSettled(m) {
		t.Error("the image is marked as uncertain although all outcomes are known")
	}
	s.recordOutcome(m, check.Operation{Outcome: check.Unknown})
	s.recordOutcome(m, check.Operation{Outcome: check.Done}) // a later request does not resolve the doubt
	if s.isSettled(m) || !s.isSettled(s.images[1]) {
		t.Error("an unknown outcome marked no image as uncertain, or the wrong image")
	}
}
