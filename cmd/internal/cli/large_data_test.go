package cli

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A generated project has 1,000 manifests in 5 repositories. A repository has 174 builds that are a year old and have two
// vulnerabilities, and 20 recent images with 5 to 300. Four of the recent images are releases with a signature, four are the
// platforms of two indexes, and half have been pulled. All projects share the base layers. The layers' files do not exist.
const (
	largeRepositories, largeBuilds, largeImages, largeReleases, largePlatforms = 5, 174, 20, 4, 4
	// largeDeletedTags counts the deleted tags of a repository, and largeUsers the members of a project.
	largeDeletedTags, largeUsers = 4, 10
	// commonCVE is in every image. rareCVE is in one image of every hundredth project, and of shop. lateCVE is in the recent images
	// of the last twentieth of the projects.
	commonCVE, rareCVE, lateCVE = "CVE-2023-4911", "CVE-2021-44228", "CVE-2022-22965"
)

// largeProjectName returns a name that sorts before shop, so that a scan reaches the member's project last.
func largeProjectName(i int) string { return fmt.Sprintf("crew-%04d", i) }

func largeUser(i int) string { return fmt.Sprintf("dev-%05d", i) }

// generateLargeRegistry fills a new data directory. It applies the pushes to shop and to the first project, and copies the rows of
// that project for the others.
func generateLargeRegistry(b *testing.B, c *config.Config, projects int) {
	bootstrapCluster(b, c)
	dir, g := filepath.Join(c.Cluster.DataDir, "state"), &largeGenerator{b: b}
	var copies rowCopies
	var all []largeProject
	g.edit(dir, func() {
		g.add(`set_scanners {scanners {name: "own"}}`)
		g.addFinding(g.pushProject("shop").recent[:1], rareFinding)
		all = append(all, g.pushProject(largeProjectName(0)))
		copies.original = g.traits
		g.f.clock += g.f.lifetime
		for ids := range slices.Chunk(g.uploads, 100) {
			g.queue(&metav1.Command{Kind: &metav1.Command_ExpireUploads{ExpireUploads: &metav1.ExpireUploads{Ids: ids}}})
		}
		for g.flush(); g.hasChores(); g.flush() {
			g.add(`tidy {}`)
		}
	})
	for i := 1; i < projects; i++ {
		all = append(all, g.pushProject(largeProjectName(i)))
		copies.add(g.traits)
	}
	g.must(copies.multiply(dir))
	g.edit(dir, func() {
		for i, p := range all {
			g.configure(i, p)
			if i%100 == 99 {
				g.addFinding(p.recent[:1], rareFinding)
			}
			if i >= projects-projects/20 {
				g.addFinding(p.recent, largeFinding(lateCVE, "org.springframework:spring-beans", metav1.Severity_SEVERITY_HIGH, true))
			}
		}
	})
}

var rareFinding = largeFinding(rareCVE, "org.apache.logging.log4j:log4j-core", metav1.Severity_SEVERITY_CRITICAL, true)

type largeProject struct {
	name   string
	signer *metav1.Signer
	recent []meta.ImageRef
}

// largeGenerator builds commands. Outside of edit it applies nothing, and only computes the traits of a project.
type largeGenerator struct {
	b        *testing.B
	f        *filler
	commands []*metav1.Command
	uploads  []string
	// traits are those of the last project.
	traits [][]byte
}

func (g *largeGenerator) must(err error) {
	if err != nil {
		g.b.Helper()
		g.b.Fatal(err)
	}
}

func (g *largeGenerator) edit(dir string, edit func()) {
	g.must(editState(dir, func(f *filler) error {
		g.f = f
		edit()
		g.flush()
		g.f = nil
		return nil
	}))
}

func (g *largeGenerator) hasChores() bool {
	v := g.f.state.View()
	defer v.Close()
	chores, err := v.Chores()
	g.must(err)
	return len(chores) > 0
}

func (g *largeGenerator) add(format string, args ...any) {
	if g.f != nil {
		c := &metav1.Command{}
		g.must(prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))
		g.queue(c)
	}
}

func (g *largeGenerator) queue(c *metav1.Command) {
	g.commands = append(g.commands, c)
	if len(g.commands) == 50 {
		g.flush()
	}
}

func (g *largeGenerator) flush() {
	if len(g.commands) > 0 {
		g.must(g.f.apply(g.commands))
	}
	g.commands = nil
}

func (g *largeGenerator) setAge(age time.Duration) {
	if g.f != nil {
		g.flush()
		g.f.age = age
	}
}

func (g *largeGenerator) configure(i int, p largeProject) {
	g.add(`create_project {project: %q description: "The services of crew %d"}`, p.name, i)
	for j := range largeUsers {
		user := largeUser(i*largeUsers + j)
		role := []string{"admin", "maintainer", "developer", "developer", "viewer"}[j%5]
		g.add(`set_project_member {project: %q subject: "user:%s" role: %q}`, p.name, user, role)
		g.add(`issue_secret {subject: "user:%s" secret {sha256: %q description: "laptop"}}`, user, packedDigest([]byte(user))[1:])
	}
	g.add(`set_project_robot {project: %q robot {name: "ci" role: "developer"}}`, p.name)
	g.add(`set_quota {project: %q quota {tags: 100000}}`, p.name)
	g.add(`set_retention {project: %q policy {rules {name: "builds" repositories: "%[1]s/**" tags: "build-*" keep_newest: 500}}}`, p.name)
	g.add(`set_project_policy {project: %q policy {signers {name: "release" key {pem: %q}}
		requirements {name: "signed" repositories: "%[1]s/**" tags: "v*" signers: "release"}
		gates {name: "no-critical" repositories: "%[1]s/**" tags: "v*" severity: SEVERITY_CRITICAL ignore_unfixed: true}}}`, p.name, p.signer.GetKey().GetPem())
	g.add(`set_project_protection {project: %q protection {name: "releases" repositories: "%[1]s/**" tags: "v*" move: "nobody"}}`, p.name)
}

func (g *largeGenerator) pushProject(name string) largeProject {
	seed := sha256.Sum256([]byte(name))
	der, err := x509.MarshalPKIXPublicKey(ed25519.NewKeyFromSeed(seed[:]).Public())
	g.must(err)
	key := &metav1.KeySigner{Pem: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}
	p := largeProject{name: name, signer: &metav1.Signer{Name: name + "/release", Kind: &metav1.Signer_Key{Key: key}}}
	g.traits = [][]byte{[]byte(name), meta.SignerID(p.signer)}
	for r := range largeRepositories {
		g.pushRepository(&p, r)
	}
	return p
}

func (g *largeGenerator) pushRepository(p *largeProject, r int) {
	repository := fmt.Sprintf("%s/service-%d", p.name, r)
	g.setAge(365 * 24 * time.Hour)
	base := g.blob(repository, ocispec.MediaTypeImageLayerGzip, fmt.Sprint("base ", r))
	for i := range largeBuilds {
		d := g.image(repository, fmt.Sprint("build ", i), base, fmt.Sprint("build-", i))
		g.report(repository, d, i, 2)
	}
	g.setAge(0)
	var platforms []string
	for i := range largeImages {
		tags := []string{fmt.Sprint("dev-", i)}
		if i < largeReleases {
			tags[0] = fmt.Sprint("v1.", i)
		} else if i >= largeImages-largePlatforms {
			tags = nil
		}
		d := g.image(repository, fmt.Sprint("image ", i), base, tags...)
		p.recent = append(p.recent, meta.ImageRef{Repository: repository, Digest: d})
		g.report(repository, d, r*largeImages+i, meta.MaxFindings)
		if i%2 == 0 {
			g.add(`add_pulls {pulls {repository: %q digest: %q count: 1}}`, repository, d.Bytes())
		}
		if i < largeReleases {
			g.sign(repository, d, p.signer)
		}
		if tags == nil {
			platforms = append(platforms, fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":1,"platform":{"os":"linux","architecture":%q}}`,
				meta.MediaTypeImage, d, []string{"amd64", "arm64"}[i%2]))
		}
		if len(platforms) == 2 {
			g.manifest(repository, meta.MediaTypeIndex, `"manifests":[`+strings.Join(platforms, ",")+`]`, fmt.Sprint("multi-", i))
			platforms = nil
		}
	}
	for i := range largeDeletedTags {
		g.add(`delete_tag {repository: %q tag: "build-%d"}`, repository, i)
	}
	g.add(`set_description {repository: %q description: "A service of %s"}`, repository, p.name)
}

// digestTrait returns the packed digest of content that is unique to the project.
func (g *largeGenerator) digestTrait(content string) []byte {
	d := packedDigest([]byte(content))
	g.traits = append(g.traits, d[1:], hex.AppendEncode(nil, d[1:]))
	return d
}

// blob uploads a blob, and returns its descriptor.
func (g *largeGenerator) blob(repository, mediaType, content string) string {
	d, sum := packedDigest([]byte(content)), sha256.Sum256([]byte(repository+content))
	id := hex.EncodeToString(sum[:16])
	g.traits = append(g.traits, []byte(id))
	if g.f != nil {
		g.uploads = append(g.uploads, id)
		revision := g.f.index + 1
		g.add(`open_upload {repository: %q id: %q algorithm: %d store: %q}`, repository, id, meta.SHA256, g.f.store)
		g.add(`commit_upload {repository: %q id: %q revision: %d digest: %q size: 100 key: "%s/%[2]s/%[2]s"}`, repository, id, revision, d, g.f.epoch)
	}
	return fmt.Sprintf(`{"mediaType":"%s","digest":"sha256:%x","size":100}`, mediaType, d[1:])
}

func (g *largeGenerator) ownBlob(repository, mediaType, name string) string {
	g.digestTrait(repository + name)
	return g.blob(repository, mediaType, repository+name)
}

func (g *largeGenerator) image(repository, name, layer string, tags ...string) meta.Digest {
	fields := `"config":` + g.ownBlob(repository, ocispec.MediaTypeImageConfig, name) + `,"layers":[` + layer + `]`
	return g.manifest(repository, meta.MediaTypeImage, fields, tags...)
}

func (g *largeGenerator) manifest(repository, mediaType, fields string, tags ...string) meta.Digest {
	body := `{"schemaVersion":2,"mediaType":"` + mediaType + `",` + fields + `}`
	d := g.digestTrait(body)
	if g.f == nil {
		return meta.Digest(d)
	}
	put := &metav1.PutManifest{Repository: repository, Digest: d, MediaType: mediaType, Body: []byte(body), Size: int64(len(body)), Tags: tags}
	facts, err := meta.ParseManifest(mediaType, put.GetBody())
	g.must(err)
	for _, blob := range facts.Blobs {
		put.Blobs = append(put.Blobs, blob.Bytes())
	}
	for _, child := range facts.Children {
		put.Children = append(put.Children, child.Bytes())
	}
	g.queue(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: put}})
	return meta.Digest(d)
}

// sign pushes a signature as cosign does, and stores the result of its verification.
func (g *largeGenerator) sign(repository string, d meta.Digest, signer *metav1.Signer) {
	layer := g.ownBlob(repository, "application/vnd.dev.cosign.simplesigning.v1+json", d.String())
	signature := g.image(repository, "signature "+d.String(), layer, strings.Replace(d.String(), ":", "-", 1)+".sig").Bytes()
	g.add(`put_verdict {repository: %q digest: %q verdict {seen: %q signers: %q
		judgements {signature: %q manifest: %[3]q format: "cosign" signer: %[4]q keys: %[4]q result: SIGNATURE_RESULT_VALID}}}`,
		repository, d.Bytes(), signature, meta.SignerID(signer), signature[1:])
}

// report stores a scan that found at most limit of the vulnerabilities of a base image, including commonCVE.
func (g *largeGenerator) report(repository string, d meta.Digest, base, limit int) {
	if g.f == nil {
		return
	}
	found := baseFindings(base)
	g.queue(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
		Repository: repository, Digest: d.Bytes(), Scanner: "own", Add: found[max(0, len(found)-limit):],
		Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE, Program: "Own 1", Covered: []string{"debian 12.5"}},
	}}})
}

func (g *largeGenerator) addFinding(images []meta.ImageRef, f *metav1.Finding) {
	for _, image := range images {
		g.queue(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
			Repository: image.Repository, Digest: image.Digest.Bytes(), Scanner: "own", Add: []*metav1.Finding{f},
		}}})
	}
}

// baseFindings returns the vulnerabilities of a base image. Of the bases, 30% have 5 of them, 40% have 30, 25% have 90 and 5%
// have 300. They come from 20,000 IDs in 400 packages.
func baseFindings(base int) (all []*metav1.Finding) {
	n := slices.Concat(slices.Repeat([]int{5}, 6), slices.Repeat([]int{30}, 8), slices.Repeat([]int{90}, 5), []int{300})[base%20]
	for _, id := range rand.New(rand.NewPCG(1, uint64(base))).Perm(20_000)[:n-1] {
		name := fmt.Sprintf("lib%c%c%c-common", 'a'+id%20, 'a'+id/20%20, 'a'+id%20)
		severity := []metav1.Severity{metav1.Severity_SEVERITY_LOW, metav1.Severity_SEVERITY_MEDIUM, metav1.Severity_SEVERITY_HIGH}[id%3]
		all = append(all, largeFinding(fmt.Sprintf("CVE-%d-%d", 2015+id%10, 50_000+id), name, severity, id%2 == 0))
	}
	return append(all, largeFinding(commonCVE, "openssl", metav1.Severity_SEVERITY_HIGH, true))
}

func largeFinding(id, name string, severity metav1.Severity, fixed bool) *metav1.Finding {
	f := &metav1.Finding{
		Id: id, Package: name, Version: "2.36-9+deb12u1", Severity: severity, Link: "https://avd.aquasec.com/nvd/" + strings.ToLower(id),
		Title: name + ": a crafted input causes a buffer overflow in the parser",
	}
	if fixed {
		f.Fixed = "2.36-9+deb12u3"
	}
	return f
}
