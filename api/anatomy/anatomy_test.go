package anatomy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	godigest "github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// registry applies pushes, including sparse ones, to a real state machine. It stores blobs in a map.
type registry struct {
	testing.TB
	ledger *meta.Solo
	source *Source
	bodies map[string]string
	opened atomic.Int64
	// repository is the target of pushes and queries. readable is the pattern of the repositories that the caller may
	// pull from.
	repository, readable string
}

func newRegistry(t testing.TB) *registry {
	r := &registry{TB: t, bodies: map[string]string{}, repository: "team/app", readable: "team/**"}
	r.ledger = metatest.NewSolo(t, func() int64 { return 1e18 })
	settings := meta.DefaultSettings()
	settings.SparseImages, settings.SparseIndexes = true, true
	r.must(r.ledger.Configure(t.Context(), settings))
	r.source = NewSource(func(_ context.Context, b *metav1.Blob) (io.ReadCloser, error) {
		r.opened.Add(1)
		return io.NopCloser(strings.NewReader(r.bodies[b.GetKey()])), nil
	})
	return r
}

func (r *registry) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *registry) do(c *metav1.Command) {
	r.Helper()
	_, err := r.ledger.Propose(r.Context(), c)
	r.must(err)
}

// object is a blob or a manifest. Its String method returns its descriptor.
type object struct{ mediaType, body, more string }

func (t object) digest() meta.Digest {
	d, _ := meta.ParseDigest(godigest.FromString(t.body).String())
	return d
}

func (t object) String() string {
	return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d%s}`, t.mediaType, t.digest(), len(t.body), t.more)
}

func (t object) with(format string, args ...any) object {
	t.more = "," + fmt.Sprintf(format, args...)
	return t
}

func (t object) on(architecture string) object {
	return t.with(`"platform":{"os":"linux","architecture":%q}`, architecture)
}

func (t object) tag(suffix string) string {
	return strings.Replace(t.digest().String(), ":", "-", 1) + suffix
}

func list(objects []object) string { return strings.ReplaceAll(fmt.Sprint(objects), "} {", "},{") }

func sum(objects ...object) (n int64) {
	for _, t := range objects {
		n += int64(len(t.body))
	}
	return n
}

func (r *registry) upload(t object) *metav1.CommitUpload {
	id := fmt.Sprintf("%032x", len(r.bodies))
	r.do(&metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{Repository: r.repository, Id: id, Algorithm: uint32(meta.SHA256), Store: "s"}}})
	c := &metav1.CommitUpload{Id: id, Repository: r.repository, Digest: t.digest().Bytes(), Size: sum(t), Key: "solo/" + id + "/a"}
	r.must(r.ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error {
		u, err := v.Upload(id)
		c.Revision = u.GetRevision()
		return err
	}))
	r.bodies[c.Key] = t.body
	return c
}

func (r *registry) blob(mediaType, body string) object {
	t := object{mediaType: mediaType, body: body}
	r.do(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: r.upload(t)}})
	return t
}

func (r *registry) layer(body string) object  { return r.blob(ocispec.MediaTypeImageLayerGzip, body) }
func (r *registry) config(body string) object { return r.blob(ocispec.MediaTypeImageConfig, body) }

func (r *registry) push(t object, tags ...string) object {
	r.Helper()
	facts, err := meta.ParseManifest(t.mediaType, []byte(t.body))
	r.must(err)
	c := &metav1.PutManifest{
		Repository: r.repository, Digest: t.digest().Bytes(), MediaType: t.mediaType, Body: []byte(t.body), Size: sum(t),
		Subject: facts.Subject.Bytes(), ArtifactType: facts.ArtifactType, Annotations: facts.Annotations, Tags: tags,
	}
	if len(t.body) > meta.MaxInlineBody {
		c.Body, c.Annotations, c.Upload = nil, nil, r.upload(t)
	}
	for _, d := range facts.Blobs {
		c.Blobs = append(c.Blobs, d.Bytes())
	}
	for _, d := range facts.Children {
		c.Children = append(c.Children, d.Bytes())
	}
	r.do(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c}})
	return t
}

func image(config object, layers ...object) object {
	return object{mediaType: meta.MediaTypeImage, body: fmt.Sprintf(`{"schemaVersion":2,"config":%s,"layers":%s}`, config, list(layers))}
}

func index(entries ...object) object {
	return object{mediaType: meta.MediaTypeIndex, body: fmt.Sprintf(`{"schemaVersion":2,"manifests":%s}`, list(entries))}
}

// withFields returns the manifest with additional JSON fields.
func (t object) withFields(format string, args ...any) object {
	t.body = "{" + fmt.Sprintf(format, args...) + "," + t.body[1:]
	return t
}

func (r *registry) attach(to object, artifactType, annotations string) object {
	empty := object{mediaType: ocispec.MediaTypeEmptyJSON, body: "{}"}
	return r.push(image(empty).withFields(`"artifactType":%q,"subject":%s,"annotations":{%s}`, artifactType, to, annotations))
}

func (r *registry) read(fn func(*Reader, meta.Browser) error) {
	r.Helper()
	rules := policy.Compile(&metav1.Policy{Revision: 1, Rules: []*metav1.Rule{
		{Name: "pull", Who: []string{"user:u"}, Role: "viewer", Repositories: []string{r.readable}},
		{Name: "list", Who: []string{"user:u"}, Role: "auditor", Repositories: []string{"**"}},
	}})
	r.must(r.ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error {
		return fn(r.source.Reader(v, r.repository), v.Browse(rules.For(policy.Identity{Subject: "user:u"}, nil)))
	}))
}

func (r *registry) describe(t object) (out *adminv1.DescribeImageResponse) {
	r.Helper()
	r.read(func(reader *Reader, b meta.Browser) (err error) {
		out, err = reader.Describe(r.Context(), b, t.digest())
		return err
	})
	_, err := proto.Marshal(out) // Fails on invalid UTF-8.
	r.must(err)
	return out
}

// outlines returns the outlines of the objects, read as a single list.
func (r *registry) outlines(objects ...object) (out []*adminv1.Outline) {
	r.Helper()
	r.read(func(reader *Reader, _ meta.Browser) error {
		for _, t := range objects {
			o, err := reader.Outline(r.Context(), t.digest())
			r.must(err)
			out = append(out, o)
		}
		return reader.Place(r.Context())
	})
	return out
}

func (r *registry) equal(label string, got, want any) {
	r.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.Errorf("%s: got %v, expected %v", label, got, want)
	}
}

func formatOutline(o *adminv1.Outline) string {
	out := strings.TrimPrefix(o.GetKind().String(), "IMAGE_KIND_")
	for _, p := range o.GetPlatforms() {
		out += " " + p.GetName()
		if p.GetAbsent() {
			out += "?"
		}
	}
	return strings.TrimSpace(out + " " + o.GetArtifactType())
}

const arm = `{"os":"linux","architecture":"arm","variant":"v7"}`

func TestOutlineHasKindPlatformsSizeAndPulls(t *testing.T) {
	r := newRegistry(t)
	base, own, config := r.layer("base"), r.layer("its own"), r.config(arm)
	first, second := r.push(image(config, base, base)), r.push(image(config, base, own))
	statement := r.blob("application/vnd.in-toto+json", "{ }")
	attestation := r.push(image(config, statement))
	all := r.push(index(first.on("amd64"), second.on("arm64"), image(own).on("s390x"),
		attestation.with(`"annotations":{"vnd.docker.reference.type":"attestation-manifest","vnd.docker.reference.digest":%q}`, first.digest())))
	chart := r.push(image(r.blob(chartConfig, `{"name":"web"}`), own))
	cache := r.push(index(base, own))
	r.do(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Pulls: []*metav1.PullCount{{Repository: r.repository, Digest: second.digest().Bytes(), Count: 3}}}}})
	r.do(&metav1.Command{Kind: &metav1.Command_SetPin{SetPin: &metav1.SetPin{Repository: r.repository, Digest: second.digest().Bytes(), Name: "p", Ttl: 1e9}}})

	got := r.outlines(first, second, all, r.push(index(all)), chart, r.push(index(chart)), attestation, cache)
	const platforms = "INDEX linux/amd64 linux/arm64 linux/s390x?"
	for i, want := range []string{
		"IMAGE linux/arm/v7", "IMAGE linux/arm/v7", platforms, platforms, "CHART " + chartConfig, "CHART", "OTHER application/vnd.in-toto+json", "OTHER",
	} {
		r.equal(fmt.Sprint("outline ", i), formatOutline(got[i]), want)
	}
	r.equal("platforms beside an attestation", len(got[2].GetPlatforms()), 3)
	r.equal("sizes", []int64{got[0].GetSize(), got[2].GetSize(), got[2].GetPlatforms()[1].GetSize(), got[7].GetSize()},
		[]int64{sum(first, config, base), sum(all, first, second, attestation, config, base, own, statement), sum(second, config, base, own), sum(cache, base, own)})
	r.equal("pulled and pinned", []any{got[0].GetLastPulled() != nil, got[0].GetPinned(), got[1].GetPulls(), got[2].GetPulls(), got[2].GetLastPulled() != nil, got[2].GetPinned()},
		"[false false 3 0 true true]")
	r.outlines(first)
	r.equal("reads of one configuration in two lists", r.opened.Load(), 1)
}

func TestDescribeListsHistoryAndReadableSharers(t *testing.T) {
	r := newRegistry(t)
	r.repository = "secret/app"
	r.push(image(r.config("{}"), r.layer("base"), r.layer("own")), "v1")
	r.repository = "team/a-many"
	for i := range 4 {
		r.push(image(r.config(fmt.Sprint(i)), r.layer("base")), "v"+fmt.Sprint(i))
	}
	r.repository = "team/b"
	r.push(index(r.push(image(r.config("{}"), r.layer("base")))), "multi")
	r.repository = "team/app"
	m := r.push(image(r.config(`{"os":"linux","architecture":"amd64","created":"yesterday","author":7,
		"config":{"Cmd":["a b"],"Env":["A=1"],"ExposedPorts":{"80/tcp":{}},"Labels":{"l":"\"><script>"}},
		"history":[{"created_by":"ADD base"},{"created_by":"ENV A=1","empty_layer":true},{"created_by":"RUN make"},{"created_by":"COPY"}]}`),
		r.layer("base"), r.layer("own"), object{mediaType: "x/y", body: "absent"}))

	got := r.describe(m)
	c, layers := got.GetConfiguration(), got.GetLayers()
	r.equal("configuration", []any{formatOutline(got.GetOutline()), c.GetCommand(), c.GetEnvironment(), c.GetPorts(), c.GetLabels(), c.GetCreated() != nil, got.GetGaps()},
		`[IMAGE linux/amd64 [a b] [A=1] [80/tcp] map[l:"><script>] false []]`)
	for i, want := range []string{"ADD base false true team/a-many team/a-many team/a-many team/b:multi", "RUN make false false", "COPY true false"} {
		text := fmt.Sprint(layers[i].GetCreatedBy(), " ", layers[i].GetAbsent(), layers[i].GetMoreSharers())
		for _, s := range layers[i].GetSharedWith() {
			text += " " + strings.TrimRight(s.GetRepository()+":"+s.GetTag(), ":v0123")
		}
		r.equal(fmt.Sprint("layer ", i), text, want)
	}
	r.readable = "**"
	r.equal("who may pull all sees", r.describe(m).GetLayers()[1].GetSharedWith()[0].GetRepository(), "secret/app")

	chart := r.describe(r.push(image(r.blob(chartConfig, `{"name":"web","version":"1.2.3","appVersion":"9"}`)))).GetConfiguration().GetChart()
	r.equal("chart", []string{chart.GetName(), chart.GetVersion(), chart.GetAppVersion()}, "[web 1.2.3 9]")
}

func TestReferenceToOtherRepositoryLeaksNothing(t *testing.T) {
	r := newRegistry(t)
	r.repository = "secret/app"
	config := r.config(`{"os":"linux","architecture":"secret","config":{"Env":["KEY=secret"]}}`)
	theirs := r.push(image(config, r.layer("layer")).withFields(`"annotations":{"secret":"x"}`))
	r.equal("its owner sees", formatOutline(r.outlines(theirs)[0]), "IMAGE linux/secret")
	r.repository = "team/app"
	sparse, parents := r.push(image(config)), r.push(index(theirs))
	if got := fmt.Sprint(r.describe(sparse), r.describe(parents), r.outlines(sparse, parents)); strings.Contains(got, "secret") {
		t.Error(got)
	}
	r.equal("size", r.outlines(parents)[0].GetSize(), sum(parents))
}

func formatTree(all []*adminv1.Referrer) string {
	var out []string
	for _, node := range all {
		text := strings.TrimSuffix(node.GetKind()+"@"+node.GetPlatform(), "@")
		if node.GetTag() != "" {
			text += "+tag"
		}
		if len(node.GetReferrers()) > 0 {
			text += "(" + formatTree(node.GetReferrers()) + ")"
		}
		out = append(out, text)
	}
	return strings.Join(out, " ")
}

const notation, bundle = "application/vnd.cncf.notary.signature", "application/vnd.dev.sigstore.bundle.v0.3+json"

func TestReferrerTreeCoversAllAttachmentMethods(t *testing.T) {
	r := newRegistry(t)
	config := r.config(arm)
	first := r.push(image(config))
	built := r.push(image(config, r.blob("application/vnd.in-toto+json", "1").with(`"annotations":{"in-toto.io/predicate-type":"https://spdx.dev/Document"}`)))
	all := r.push(index(first.on("arm"), built.with(`"annotations":{"vnd.docker.reference.type":"attestation-manifest","vnd.docker.reference.digest":%q}`, first.digest())))
	r.push(image(config, r.blob("application/vnd.dev.cosign.simplesigning.v1+json", "2")), all.tag(".sig"))
	r.attach(r.attach(all, "application/spdx+json", ""), notation, "")
	r.attach(all, bundle, `"dev.sigstore.bundle.predicateType":"https://slsa.dev/provenance/v1"`)
	r.attach(first, bundle, `"dev.sigstore.bundle.predicateType":"https://sigstore.dev/cosign/sign/v1"`)
	r.attach(first, "text/readme", "")
	r.push(index(all), all.tag(".att")) // creates a cycle

	r.equal("of the index", formatTree(r.describe(all).GetReferrers()),
		"signature+tag attestation+tag sbom(signature) attestation signature@linux/arm other@linux/arm sbom@linux/arm")
	r.equal("of its platform", formatTree(r.describe(first).GetReferrers()), "signature other sbom")
}

func TestResponseSizeIsLimited(t *testing.T) {
	r := newRegistry(t)
	config, layer := r.config(fmt.Sprintf(`{"author":"x%s"}`, strings.Repeat("ä", maxText))), r.layer("l")
	long := r.push(image(config, slices.Repeat([]object{layer}, 1000)...)) // too large to be stored inline
	got := r.describe(long)
	r.equal("layers", []any{len(got.GetLayers()), got.GetUnlistedLayers(), len(got.GetConfiguration().GetAuthor()) < maxText+4, got.GetGaps()}, "[256 744 true []]")

	wide := r.push(index(slices.Repeat([]object{long.on("arm")}, maxItems+1)...))
	o := r.outlines(wide)[0]
	r.equal("platforms", []any{len(o.GetPlatforms()), o.GetPartial()}, "[256 true]")
	r.read(func(reader *Reader, _ meta.Browser) (err error) {
		for tags := 0; !reader.Spent() && err == nil; tags++ {
			if _, err = reader.Outline(t.Context(), wide.digest()); tags == 100 {
				t.Fatal("a list of many tags of one large index does not end")
			}
		}
		return err
	})

	r.opened.Store(0)
	gaps := r.describe(r.push(image(r.config(strings.Repeat(" ", maxBlobBytes) + "{}")))).GetGaps()
	r.equal("a long configuration", []any{gaps, r.opened.Load()}, "[[the configuration is not shown: it has 1048578 bytes, and at most 1048576 are read] 0]")

	signed := r.push(image(config))
	for i := range maxReferrers {
		r.attach(signed, "application/daily", fmt.Sprintf(`"day":"%d"`, i))
	}
	r.attach(signed, notation, "")
	got = r.describe(signed)
	r.equal("referrers", []any{len(got.GetReferrers()), got.GetReferrers()[0].GetKind(), got.GetMoreReferrers()}, "[200 signature true]")
	for last, i := long, 0; i <= maxDepth; i++ {
		last = r.attach(last, "a/b", "")
	}
	got = r.describe(long)
	r.equal("a chain", []any{formatTree(got.GetReferrers()), got.GetMoreReferrers()}, "[other(other(other(other))) true]")
}

func TestStoreFailureOmitsOnlyStoredDetails(t *testing.T) {
	for want, open := range map[string]Open{
		"did not return it": func(context.Context, *metav1.Blob) (io.ReadCloser, error) { return nil, errors.New("bucket secret") },
		"did not return it: try": func(ctx context.Context, _ *metav1.Blob) (io.ReadCloser, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		"another digest": func(context.Context, *metav1.Blob) (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader(strings.ReplaceAll(arm, "arm", "x86") + "   ")), nil
		},
	} {
		r := newRegistry(t)
		var all []object
		for i := range 3 * maxConcurrentFetches {
			all = append(all, r.push(image(r.config(arm+fmt.Sprintf("%3s", strings.Repeat("\n", i%4))+strings.Repeat(" ", i/4)), r.layer("l"))))
		}
		r.source = NewSource(open)
		synctest.Test(t, func(t *testing.T) {
			r.TB = t
			began := time.Now()
			r.equal(want, formatOutline(r.outlines(all...)[0]), "IMAGE")
			if took := time.Since(began); took > storeTimeout {
				t.Errorf("%s: the list waited for %v", want, took)
			}
			got := r.describe(all[0])
			if gaps := fmt.Sprint(got.GetGaps()); !strings.Contains(gaps, want) || strings.Contains(gaps, "secret") || len(got.GetLayers()) != 1 {
				t.Errorf("%s: got %v", want, got)
			}
		})
		r.TB = t
	}
}

// BenchmarkOutlines measures a page of 50 indexes, each with 4 platforms of 12 layers.
func BenchmarkOutlines(b *testing.B) {
	r := newRegistry(b)
	var page []object
	for i := range 50 {
		var platforms []object
		for p := range 4 {
			var layers []object
			for l := range 12 {
				layers = append(layers, object{mediaType: ocispec.MediaTypeImageLayerGzip, body: fmt.Sprint(i, p, l)})
			}
			platforms = append(platforms, r.push(image(object{mediaType: dockerConfig, body: fmt.Sprint(i, p)}, layers...)).on("arm"))
		}
		page = append(page, r.push(index(platforms...)))
	}
	for b.Loop() {
		r.outlines(page...)
	}
}
