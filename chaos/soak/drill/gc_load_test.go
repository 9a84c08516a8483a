package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// gcLoad pushes, deletes, re-pushes and pulls images that share layers, in a few repositories. One worker owns each image,
// so the last response to that worker determines whether the image must exist.
type gcLoad struct {
	registry string
	name     string        // prefix of its repositories
	grace    time.Duration // gc.grace of the cluster
	images   []*gcImage
	paces    clientPauses

	mu         sync.Mutex // guards the fields below and the state of the images
	count      gcLoadCounts
	late       []string
	repeated   []string
	violations []string
}

// clientPauses holds a client's pauses between images.
type clientPauses struct{ push, pull time.Duration }

// gcImage is an image with fixed content that is alternately present and deleted.
type gcImage struct {
	repo, tag string
	config    []byte
	layers    [][]byte
	body      []byte
	digest    string
	big       bool // one of its layers is a multipart upload

	// The gcLoad's mutex guards the fields below.
	exists bool // its push was acknowledged, and no deletion has begun since
	once   bool // it has been pushed before
	turn   int  // incremented when a deletion begins and when a push is acknowledged
}

// gcLoadCounts counts the operations of a gcLoad.
type gcLoadCounts struct {
	pushes, again, deletes, pulls     int
	uploaded, mounted, known, dropped int // blobs uploaded, mounted and found by HEAD; abandoned uploads
	retries, cutPulls, gone           int
}

func (c gcLoadCounts) String() string {
	return fmt.Sprintf("%d pushes, %d of them of deleted content; %d deletions, %d pulls (%d cut and repeated, %d overtaken by a deletion); "+
		"blobs: %d uploaded, %d mounted, %d there already; %d uploads given up; %d attempts repeated",
		c.pushes, c.again, c.deletes, c.pulls, c.cutPulls, c.gone, c.uploaded, c.mounted, c.known, c.dropped, c.retries)
}

// newGCLoad creates images with two layers: a unique one, and one shared with a few images in other repositories. The
// number of images is chosen so that a deleted image stays absent for about the grace period.
func newGCLoad(registry, name string, grace time.Duration, images int) *gcLoad {
	const repositories, shared, every = 4, 61, 40
	m := &gcLoad{registry: registry, name: name, grace: grace, paces: clientPauses{80 * time.Millisecond, 60 * time.Millisecond}}
	var layers [][]byte
	for i := range shared {
		layers = append(layers, harness.RandomBytes(fmt.Sprint(name, "shared", i), int64(20_000+i)))
	}
	for i := range images {
		image := &gcImage{repo: fmt.Sprintf("%s/r%d", name, i%repositories), tag: fmt.Sprintf("t%d", i), big: i%every == 5}
		size := 10_000
		if image.big {
			size = twoParts
		}
		image.config = fmt.Appendf(nil, `{"image":"%s:%s"}`, image.repo, image.tag)
		image.layers = [][]byte{harness.RandomBytes(fmt.Sprint(name, i), int64(size+i)), layers[i%shared]}
		described := harness.Describe(harness.MediaConfig, image.config)
		image.body = harness.Manifest{MediaType: harness.MediaManifest, Config: &described,
			Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, image.layers[0]), harness.Describe(harness.MediaLayer, image.layers[1])}}.Encode()
		image.digest = harness.DigestOf(image.body)
		m.images = append(m.images, image)
	}
	return m
}

// twoParts is the size of a layer that becomes a multipart upload.
const twoParts = 9 << 20

// worker pushes and deletes the images that belong to worker id out of count.
func (m *gcLoad) worker(ctx context.Context, id, count int) {
	w := &gcLoadWorker{load: m, r: harness.NewClient(m.registry), chance: rand.New(rand.NewPCG(uint64(id), 1))}
	w.r.HTTP.Transport.(*http.Transport).DisableKeepAlives = id%2 == 1
	defer w.r.HTTP.CloseIdleConnections()
	var own []*gcImage
	for i := id; i < len(m.images); i += count {
		own = append(own, m.images[i])
	}
	for ctx.Err() == nil {
		image := own[w.chance.IntN(len(own))]
		m.mu.Lock()
		there := image.exists
		m.mu.Unlock()
		if !there {
			w.push(image)
		} else {
			w.remove(image)
			if w.chance.IntN(2) == 0 { // push again immediately, racing with garbage collection
				w.push(image)
			}
		}
		if w.chance.IntN(12) == 0 {
			w.abandonUpload()
		}
		harness.Sleep(ctx, m.paces.push)
	}
}

// gcLoadWorker is one client that pushes.
type gcLoadWorker struct {
	load   *gcLoad
	r      *harness.Client
	chance *rand.Rand
	// first is when the current push attempt sent its first request.
	first time.Time
}

// request sends one request, whose status must be one of wanted.
func (w *gcLoadWorker) request(method, path string, header http.Header, body []byte, wanted ...int) (harness.Response, error) {
	a, err := w.r.Expect(context.Background(), wanted[0], method, path, header, body)
	if slices.Contains(wanted, a.Status) {
		err = nil
	}
	return a, err
}

// push pushes one image, retrying failures caused by a killed leader. A 4xx response within the grace period is a
// violation, because a blob that the registry has confirmed must not disappear during that time.
func (w *gcLoadWorker) push(image *gcImage) {
	m := w.load
	for retries := 0; ; retries++ {
		w.first = time.Now()
		err := w.attempt(image)
		m.mu.Lock()
		if err == nil {
			m.count.pushes++
			if image.once {
				m.count.again++
			}
			image.exists, image.once = true, true
			image.turn++
			m.mu.Unlock()
			return
		}
		what := fmt.Sprintf("%s push of %s:%s, attempt %d, %v after its first question: %v", time.Now().Format("15:04:05.000"),
			image.repo, image.tag, retries+1, time.Since(w.first).Round(time.Millisecond), err)
		var no *harness.StatusError
		switch {
		case errors.As(err, &no) && no.Status < 500 && time.Since(w.first) < m.grace*3/4: // the grace period is renewed only after a quarter has passed
			m.violations = append(m.violations, what)
		case errors.As(err, &no) && no.Status < 500:
			m.late = append(m.late, what)
		default:
			m.repeated = append(m.repeated, what)
		}
		m.count.retries++
		if retries == loadgen.MaxPushRetries {
			m.violations = append(m.violations, "given up: "+what)
			m.mu.Unlock()
			return
		}
		m.mu.Unlock()
		time.Sleep(250 * time.Millisecond << retries)
	}
}

func (w *gcLoadWorker) attempt(image *gcImage) error {
	for _, blob := range append([][]byte{image.config}, image.layers...) {
		if err := w.blob(image.repo, blob); err != nil {
			return err
		}
	}
	_, err := w.request(http.MethodPut, "/v2/"+image.repo+"/manifests/"+image.tag, http.Header{"Content-Type": {harness.MediaManifest}}, image.body, http.StatusCreated)
	return err
}

// blob pushes a blob as real clients do: it checks for it, tries to mount it, and otherwise uploads it.
func (w *gcLoadWorker) blob(repo string, content []byte) error {
	digest := harness.DigestOf(content)
	a, err := w.request(http.MethodHead, "/v2/"+repo+"/blobs/"+digest, nil, nil, http.StatusOK, http.StatusNotFound)
	if err != nil {
		return err
	}
	if a.Status == http.StatusOK {
		w.updateCounts(func(c *gcLoadCounts) { c.known++ })
		return nil
	}
	path := "/v2/" + repo + "/blobs/uploads/"
	if from := w.load.otherRepositoryWithBlob(repo, digest); from != "" {
		path += "?mount=" + digest + "&from=" + from
	}
	a, err = w.request(http.MethodPost, path, nil, nil, http.StatusAccepted, http.StatusCreated)
	if err != nil {
		return err
	}
	if a.Status == http.StatusCreated {
		w.updateCounts(func(c *gcLoadCounts) { c.mounted++ })
		return nil
	}
	if err := w.upload(a.Header.Get("Location"), content, digest); err != nil {
		return err
	}
	w.updateCounts(func(c *gcLoadCounts) { c.uploaded++ })
	return nil
}

// upload completes an open upload in one request, or three for a large blob, and cancels it on failure.
func (w *gcLoadWorker) upload(location string, content []byte, digest string) (err error) {
	opened := location
	defer func() {
		if err != nil {
			w.cancel(opened)
		}
	}()
	header := http.Header{"Content-Type": {"application/octet-stream"}}
	if len(content) >= twoParts { // two chunks, so that the upload moves between nodes
		const half = twoParts / 2
		for _, part := range [][2]int{{0, half}, {half, len(content)}} {
			if location, err = w.patch(location, part[0], content[part[0]:part[1]]); err != nil {
				return err
			}
		}
		content = nil
	}
	_, err = w.request(http.MethodPut, harness.WithQuery(location, "digest="+digest), header, content, http.StatusCreated)
	return err
}

func (w *gcLoadWorker) patch(location string, offset int, chunk []byte) (string, error) {
	header := http.Header{"Content-Type": {"application/octet-stream"}, "Content-Range": {fmt.Sprintf("%d-%d", offset, offset+len(chunk)-1)}}
	a, err := w.request(http.MethodPatch, location, header, chunk, http.StatusAccepted)
	return a.Header.Get("Location"), err
}

// abandonUpload starts an upload, and either cancels it or leaves it to expire.
func (w *gcLoadWorker) abandonUpload() {
	a, err := w.request(http.MethodPost, "/v2/"+w.load.name+"/r0/blobs/uploads/", nil, nil, http.StatusAccepted)
	if err != nil {
		return // the leader died
	}
	location := a.Header.Get("Location")
	size := 30_000
	if w.chance.IntN(4) == 0 {
		size = twoParts
	}
	next, err := w.patch(location, 0, harness.RandomBytes("given up", int64(size)))
	if err == nil && w.chance.IntN(2) == 0 {
		_, err = w.patch(next, size, harness.RandomBytes("given up later", 20_000))
	}
	if err == nil && w.chance.IntN(2) == 0 {
		w.cancel(location)
	}
	w.updateCounts(func(c *gcLoadCounts) { c.dropped++ })
}

// cancel cancels an upload. If the request fails, the upload expires later.
func (w *gcLoadWorker) cancel(location string) {
	_, _ = w.request(http.MethodDelete, location, nil, nil, http.StatusNoContent, http.StatusNotFound)
}

func (w *gcLoadWorker) updateCounts(what func(*gcLoadCounts)) {
	w.load.mu.Lock()
	defer w.load.mu.Unlock()
	what(&w.load.count)
}

// otherRepositoryWithBlob returns another repository in which an image currently references the blob, or "" if there is none.
func (m *gcLoad) otherRepositoryWithBlob(repo, digest string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	from := rand.IntN(len(m.images))
	for i := range m.images {
		image := m.images[(from+i)%len(m.images)]
		if image.exists && image.repo != repo && slices.ContainsFunc(image.layers, func(l []byte) bool { return harness.DigestOf(l) == digest }) {
			return image.repo
		}
	}
	return ""
}

// remove deletes an image by digest. Its push was acknowledged, so it must exist.
func (w *gcLoadWorker) remove(image *gcImage) {
	m := w.load
	m.mu.Lock()
	image.exists = false
	image.turn++
	m.mu.Unlock()
	for retries := 0; ; retries++ {
		a, err := w.request(http.MethodDelete, "/v2/"+image.repo+"/manifests/"+image.digest, nil, nil, http.StatusAccepted, http.StatusNotFound)
		if err == nil && (a.Status == http.StatusAccepted || retries > 0) {
			w.updateCounts(func(c *gcLoadCounts) { c.deletes++ })
			return
		}
		what := fmt.Sprintf("%s deletion of %s:%s, attempt %d: %d %v", time.Now().Format("15:04:05.000"), image.repo, image.tag, retries+1, a.Status, err)
		m.mu.Lock()
		m.count.retries++
		var no *harness.StatusError
		if err == nil || errors.As(err, &no) && no.Status < 500 || retries == loadgen.MaxPushRetries {
			m.violations = append(m.violations, what)
			m.mu.Unlock()
			return
		}
		m.repeated = append(m.repeated, what)
		m.mu.Unlock()
		time.Sleep(250 * time.Millisecond << retries)
	}
}

// puller pulls existing images. A pull may fail only because its connection was cut, in which case it is retried, or
// because the image was deleted meanwhile.
func (m *gcLoad) puller(ctx context.Context, id int) {
	r := harness.NewClient(m.registry)
	r.HTTP.Transport.(*http.Transport).DisableKeepAlives = id%2 == 1
	defer r.HTTP.CloseIdleConnections()
	for ctx.Err() == nil {
		if image, turn := m.pick(); image != nil {
			for attempt := 0; ; attempt++ {
				digest, err := r.PullImage(context.Background(), image.repo, image.tag)
				if err == nil && digest != image.digest {
					err = fmt.Errorf("got digest %s, want %s", digest, image.digest)
				}
				if m.pulled(image, turn, attempt, err) {
					break
				}
			}
		}
		harness.Sleep(ctx, m.paces.pull)
	}
}

func (m *gcLoad) pick() (*gcImage, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	from := rand.IntN(len(m.images))
	for i := range m.images {
		// Pull large layers rarely, because throughput is not under test.
		if image := m.images[(from+i)%len(m.images)]; image.exists && (!image.big || rand.IntN(10) == 0) {
			return image, image.turn
		}
	}
	return nil, 0
}

// pulled records the result of a pull attempt and reports whether it is final.
func (m *gcLoad) pulled(image *gcImage, turn, attempt int, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case err == nil:
		m.count.pulls++
		return true
	case image.turn != turn:
		m.count.gone++
		return true
	case clienttools.BrokenConnectionPattern.MatchString(err.Error()) && attempt < clienttools.MaxAttempts:
		m.count.cutPulls++
		return false
	}
	m.violations = append(m.violations, fmt.Sprintf("%s pull of %s:%s, attempt %d: %v", time.Now().Format("15:04:05.000"),
		image.repo, image.tag, attempt+1, err))
	return true
}

// live returns the images that were acknowledged and not deleted.
func (m *gcLoad) live() (images []*gcImage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, image := range m.images {
		if image.exists {
			images = append(images, image)
		}
	}
	return images
}

// pullAll pulls and verifies every live image from one node.
func (m *gcLoad) pullAll(n *harness.Node) error {
	const parallel = 6
	images := m.live()
	errs := make([]error, parallel)
	var group sync.WaitGroup
	for p := range parallel {
		group.Go(func() {
			r := harness.NewClient(n.URL())
			defer r.HTTP.CloseIdleConnections()
			for i := p; i < len(images); i += parallel {
				digest, err := r.PullImage(context.Background(), images[i].repo, images[i].tag)
				if err == nil && digest != images[i].digest {
					err = fmt.Errorf("got digest %s, want %s", digest, images[i].digest)
				}
				if err != nil {
					errs[p] = fmt.Errorf("%s:%s from %s: %w", images[i].repo, images[i].tag, n.Name, err)
				}
			}
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

// needed returns the sizes of all blobs of the live images, by digest.
func (m *gcLoad) needed() map[string]int64 {
	blobs := map[string]int64{}
	for _, image := range m.live() {
		for _, content := range append([][]byte{image.config}, image.layers...) {
			blobs[harness.DigestOf(content)] = int64(len(content))
		}
	}
	return blobs
}
