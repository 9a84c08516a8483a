package chaos

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// epoch is a period in which one set of tags, manifests and locks is used. When it has ended and its last request has
// returned, its history is checked and its manifests are deleted. That keeps each history short enough to search for a
// linearization.
type epoch struct {
	number    int
	registers []string // repositories in which tags are written
	sets      []string // repositories in which manifests are pushed and deleted by digest
	locks     []string
	guards    map[string]*guard // by lock name
	began     time.Time
	using     sync.WaitGroup

	// held are the manifests that must exist from the check of the epoch until its cleanup.
	held []check.Held

	mu      sync.Mutex // guards the fields below
	written map[[2]string]bool
	seen    map[[2]string]string // repository and tag → the last observed digest
}

const (
	// epochTime is the length of an epoch, which gives about two hundred operations per repository.
	epochTime          = 12 * time.Second
	registersOf        = 5
	setsOf             = 3
	locksOf            = 2
	tagWorkers         = 8
	setWorkers         = 5
	lockWorkers        = 4
	setSize            = 4
	tagPause           = 40 * time.Millisecond
	janitorsAtOnce     = 4
	epochsToKeep       = 2
	maxUncheckedEpochs = 8
)

var tagNames = [...]string{"a", "b", "c"}

func newEpoch(number int) *epoch {
	s := &epoch{number: number, guards: map[string]*guard{}, written: map[[2]string]bool{}, seen: map[[2]string]string{}}
	for i := range registersOf {
		s.registers = append(s.registers, fmt.Sprintf("register/s%d/r%d", number, i))
	}
	for i := range setsOf {
		s.sets = append(s.sets, fmt.Sprintf("set/s%d/r%d", number, i))
	}
	for i := range locksOf {
		name := fmt.Sprintf("lock/s%d/l%d", number, i)
		s.locks, s.guards[name] = append(s.locks, name), &guard{}
	}
	return s
}

// wrote records a manifest that may exist.
func (s *epoch) wrote(repo, digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written[[2]string{repo, digest}] = true
}

func (s *epoch) saw(repo, tag, digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen[[2]string{repo, tag}] = digest
}

func (s *epoch) last(repo, tag string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen[[2]string{repo, tag}]
}

// open prepares the repositories: each gets the empty config, and a manifest that protects it from GC.
func (s *epoch) open(ctx context.Context, v *workloadClient) bool {
	for _, repo := range slices.Concat(s.registers, s.sets) {
		anchor := smallManifest("anchor of "+repo, 0)
		// Retry both steps, because an unreferenced blob is deleted after the grace period.
		if !v.retryUntilCertain(ctx, func() bool {
			asked, right := time.Now(), []int{http.StatusCreated}
			if !v.pushBlob(ctx, repo, harness.EmptyConfig) {
				return false
			}
			_, o := v.do(ctx, check.Operation{Class: check.PutManifest, Kind: "anchor", Repo: "anchors", Input: harness.DigestOf(anchor)},
				request{method: http.MethodPut, path: "/v2/" + repo + "/manifests/" + harness.DigestOf(anchor), header: contentType(harness.MediaManifest), body: anchor})
			if time.Since(asked) > testbedGrace()*3/4 {
				right = append(right, http.StatusNotFound) // the config may have been collected
			}
			v.checkStatus(o, right...)
			return o.Status == http.StatusCreated
		}) {
			return false
		}
		s.wrote(repo, harness.DigestOf(anchor))
	}
	s.began = time.Now()
	return true
}

// smallManifest returns a manifest without layers that is unique to the writer and number.
func smallManifest(who string, number int) []byte {
	config := harness.Describe(harness.MediaEmpty, harness.EmptyConfig)
	return harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/small", Config: &config,
		Annotations: map[string]string{"by": who, "number": fmt.Sprint(number)}}.Encode()
}

func contentType(mediaType string) http.Header { return http.Header{"Content-Type": {mediaType}} }

// pushBlob uploads a small blob with POST and PUT, and reports whether that succeeded. The PUT may also get
// one of the statuses in denials.
func (v *workloadClient) pushBlob(ctx context.Context, repo string, content []byte, denials ...int) bool {
	begin := v.workload.uploading()
	a, o := v.do(ctx, check.Operation{Class: check.UploadBlob, Kind: "upload-open", Repo: "uploads"},
		request{method: http.MethodPost, path: "/v2/" + repo + "/blobs/uploads/"})
	v.checkStatus(o, http.StatusAccepted)
	if a.Status != http.StatusAccepted {
		return false
	}
	_, o = v.do(ctx, check.Operation{Class: check.UploadBlob, Kind: check.BlobPut, Repo: "uploads", Key: repo, Input: harness.DigestOf(content)},
		request{method: http.MethodPut, path: harness.WithQuery(a.Header.Get("Location"), "digest="+harness.DigestOf(content)), header: contentType("application/octet-stream"), body: content})
	v.checkStatus(o, append(begin.allowedStatuses(o, http.StatusCreated), denials...)...)
	return o.Status == http.StatusCreated
}

// tags writes, deletes or reads a random tag of the epoch.
func (v *workloadClient) tags(ctx context.Context, s *epoch, number int) {
	repo := s.registers[v.rng.IntN(len(s.registers))]
	tag := tagNames[v.rng.IntN(len(tagNames))]
	switch dice := v.rng.IntN(100); {
	case dice < 24:
		v.putTags(ctx, s, repo, []string{tag}, "", number)
	case dice < 32:
		other := tagNames[v.rng.IntN(len(tagNames))]
		v.putTags(ctx, s, repo, slices.Compact(slices.Sorted(slices.Values([]string{tag, other}))), "", number)
	case dice < 46:
		expect := s.last(repo, tag)
		if expect == "" || v.rng.IntN(6) == 0 {
			expect = check.Absent
		}
		v.putTags(ctx, s, repo, []string{tag}, expect, number)
	case dice < 56:
		v.deleteTag(ctx, s, repo, tag)
	default:
		v.getTag(ctx, s, repo, tag)
	}
}

// putTags writes one or several tags with one request.
func (v *workloadClient) putTags(ctx context.Context, s *epoch, repo string, tags []string, expect string, number int) {
	body := smallManifest(fmt.Sprintf("guest %d for %s", v.id, repo), number)
	digest := harness.DigestOf(body)
	s.wrote(repo, digest)
	path := "/v2/" + repo + "/manifests/" + tags[0]
	if len(tags) > 1 {
		path = "/v2/" + repo + "/manifests/" + digest + "?" + url.Values{"tag": tags}.Encode()
	}
	_, o := v.do(ctx, check.Operation{Class: check.WriteTag, Kind: check.TagPut, Repo: repo, Key: strings.Join(tags, ","), Input: digest, Expect: expect},
		request{method: http.MethodPut, path: path, header: conditional(contentType(harness.MediaManifest), expect), body: body, output: digestHeader})
	if o.Outcome == check.Done {
		for _, tag := range tags {
			s.saw(repo, tag, digest)
		}
	}
	v.checkStatus(o, http.StatusCreated, http.StatusPreconditionFailed)
}

func conditional(header http.Header, expect string) http.Header {
	switch expect {
	case "":
	case check.Absent:
		header.Set("If-None-Match", "*")
	default:
		header.Set("If-Match", `"`+expect+`"`)
	}
	return header
}

func (v *workloadClient) deleteTag(ctx context.Context, s *epoch, repo, tag string) {
	expect := ""
	if v.rng.IntN(3) == 0 {
		expect = s.last(repo, tag)
	}
	_, o := v.do(ctx, check.Operation{Class: check.Delete, Kind: check.TagDelete, Repo: repo, Key: tag, Expect: expect},
		request{method: http.MethodDelete, path: "/v2/" + repo + "/manifests/" + tag, header: conditional(http.Header{}, expect)})
	if o.Outcome == check.Done {
		s.saw(repo, tag, "")
	}
	v.checkStatus(o, http.StatusAccepted, http.StatusNotFound, http.StatusPreconditionFailed)
}

func (v *workloadClient) getTag(ctx context.Context, s *epoch, repo, tag string) {
	method := http.MethodGet
	if v.rng.IntN(2) == 0 {
		method = http.MethodHead
	}
	_, o := v.do(ctx, check.Operation{Class: check.PullByTag, Kind: check.TagGet, Repo: repo, Key: tag},
		request{method: method, path: "/v2/" + repo + "/manifests/" + tag, header: acceptManifests,
			output: v.manifestOutput(repo+":"+tag, "", method == http.MethodHead)})
	if o.Outcome == check.Done && !o.Stale {
		s.saw(repo, tag, o.Output)
	}
	v.workload.countCheck("I7")
	if o.Stale {
		v.workload.violation("I7", "%s:%s: a read by tag was answered with a warning that it may be old: %+v", repo, tag, o)
	}
	v.checkStatus(o, http.StatusOK, http.StatusNotFound)
}

// checkStatus records a violation if a valid request got a status that no fault explains. Retryable errors are acceptable.
func (v *workloadClient) checkStatus(o check.Operation, statuses ...int) {
	if o.Outcome == check.Unknown && o.Status < 400 || o.Status == http.StatusTooManyRequests || slices.Contains(statuses, o.Status) {
		return
	}
	switch o.Status {
	case 0, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return
	case http.StatusInternalServerError: // the admin API uses Connect's code "unknown" for a call with an unknown outcome
		if strings.Contains(o.Error, "KIND_OUTCOME_UNKNOWN") {
			return
		}
	}
	v.workload.violation("answers", "client %d, %s of %s %s at %s: responded with %d: %.300s (request %s)", o.Client, o.Kind, o.Repo, o.Key, o.Node, o.Status, o.Error, o.Request)
}

// sets pushes, deletes or reads a random manifest of the epoch by digest.
func (v *workloadClient) sets(ctx context.Context, s *epoch, _ int) {
	repo := s.sets[v.rng.IntN(len(s.sets))]
	body := smallManifest("member of "+repo, v.rng.IntN(setSize))
	digest := harness.DigestOf(body)
	path := "/v2/" + repo + "/manifests/" + digest
	switch dice := v.rng.IntN(100); {
	case dice < 30:
		s.wrote(repo, digest)
		_, o := v.do(ctx, check.Operation{Class: check.PutManifest, Kind: check.ManifestPut, Repo: repo, Input: digest},
			request{method: http.MethodPut, path: path, header: contentType(harness.MediaManifest), body: body, output: digestHeader})
		v.checkStatus(o, http.StatusCreated)
	case dice < 50:
		_, o := v.do(ctx, check.Operation{Class: check.Delete, Kind: check.ManifestDelete, Repo: repo, Input: digest},
			request{method: http.MethodDelete, path: path})
		v.checkStatus(o, http.StatusAccepted, http.StatusNotFound)
	default:
		method := http.MethodGet
		if dice < 70 {
			method = http.MethodHead
		}
		_, o := v.do(ctx, check.Operation{Class: check.PullByDigest, Kind: check.ManifestGet, Repo: repo, Input: digest},
			request{method: method, path: path, header: acceptManifests, output: v.manifestOutput(repo, digest, method == http.MethodHead)})
		v.checkStatus(o, http.StatusOK, http.StatusNotFound)
	}
}
