package console

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Each generated project has 5 repositories of 20 images. Four images of a repository are signed releases, and four are
// the platforms of two indexes. One release in 500 is unsigned. Half of the images have been pulled.
const (
	scaleRepositories, scaleImages, scaleReleases, scalePlatforms = 5, 20, 4, 4
	// commonCVE is in every image. rareCVE is in one image of every hundredth project, and of the member's project. lateCVE
	// is in all images of the last twentieth of the projects, which come last in every list.
	commonCVE, rareCVE, lateCVE = "CVE-2023-4911", "CVE-2021-44228", "CVE-2022-22965"
	scaleDone                   = "generated"
)

func scaleProject(i int) string      { return fmt.Sprintf("team-%04d", i) }
func memberProject(projects int) int { return projects / 2 }

// scaleData writes generated metadata through the state machine, with many commands in each log entry.
type scaleData struct {
	b        *testing.B
	state    *meta.State
	index    uint64
	commands []*metav1.Command
	images   []scaleImage
}

type scaleImage struct {
	meta.ImageRef
	scaleReport
}

type scaleReport struct {
	// base selects the base image, and with it most vulnerabilities.
	base       int
	rare, late bool
}

// generateProjects fills the store in folder, unless an earlier run has.
func generateProjects(b *testing.B, folder string, projects int) {
	store, err := kv.Open(folder, kv.Options{Memtable: 128 << 20, Cache: 256 << 20})
	if err != nil {
		b.Fatal(err)
	}
	ledger, err := meta.NewSolo(store, func() int64 { return time.Now().UnixNano() })
	s := &scaleData{b: b}
	s.must(err)
	defer func() { s.must(errors.Join(ledger.Close(), store.Close())) }()
	s.state = ledger.State()
	var done bool
	s.must(ledger.View(b.Context(), meta.Read{}, func(v *meta.View) (err error) {
		done, err = v.Matches(scaleDone)
		return err
	}))
	if done {
		return
	}
	settings := meta.DefaultSettings()
	settings.SparseImages = true // no page of the benchmark reads a layer
	s.must(ledger.Configure(b.Context(), settings))
	s.index, _ = s.state.Applied()
	s.add(`apply_policy {sections: "rules" end_initial: true policy {rules {name: "root" who: "user:root" role: "admin" repositories: "**"}}}`)
	s.add(`set_scanners {scanners {name: "trivy"}}`)
	began := time.Now()
	for i := range projects {
		s.addProject(i, projects)
	}
	s.flush()
	pushed, findings := time.Since(began), s.addReports(store)
	s.manifest(scaleDone, meta.MediaTypeIndex, `"manifests":[]`)
	s.flush()
	b.Logf("generated %d images in %v, and their %d vulnerabilities in %v", len(s.images), pushed, findings, time.Since(began)-pushed)
}

func (s *scaleData) must(err error) {
	if err != nil {
		s.b.Helper()
		s.b.Fatal(err)
	}
}

func (s *scaleData) hasChores() bool {
	v := s.state.View()
	defer v.Close()
	chores, err := v.Chores()
	s.must(err)
	return len(chores) > 0
}

func (s *scaleData) add(format string, args ...any) {
	c := &metav1.Command{}
	s.must(prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))
	s.queue(c)
}

func (s *scaleData) queue(c *metav1.Command) {
	c.Envelope = &metav1.Envelope{NodeId: "solo", Actor: &metav1.Actor{Name: "ci"}}
	if s.commands = append(s.commands, c); len(s.commands) == 50 {
		s.flush()
	}
}

func (s *scaleData) flush() {
	data, err := proto.Marshal(&metav1.Entry{Format: 1, WallTime: time.Now().UnixNano(), Commands: s.commands})
	s.must(err)
	s.index++
	results, err := s.state.Apply([]meta.LogEntry{{Index: s.index, Term: 1, Data: data}})
	s.must(err)
	for _, result := range results[0] {
		s.must(meta.FromRefusal(result.GetRefusal()))
	}
	s.commands = nil
}

func (s *scaleData) addProject(i, projects int) {
	name, seed := scaleProject(i), sha256.Sum256([]byte(scaleProject(i)))
	s.add(`create_project {project: %q description: "The services of team %d"}`, name, i)
	for j, role := range []string{"admin", "maintainer", "developer", "developer", "viewer"} {
		user := fmt.Sprintf("user:dev-%d-%d", i, j)
		if i == memberProject(projects) && j == 0 {
			user = "user:ann"
		}
		s.add(`set_project_member {project: %q subject: %q role: %q}`, name, user, role)
	}
	der, err := x509.MarshalPKIXPublicKey(ed25519.NewKeyFromSeed(seed[:]).Public())
	s.must(err)
	signer := &metav1.Signer{Name: name + "/release", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}}}
	for r := range scaleRepositories {
		s.addRepository(i, r, projects, signer)
	}
	s.add(`set_project_policy {project: %q policy {signers {name: "release" key {pem: %q}}
		requirements {name: "signed" repositories: "%[1]s/**" tags: "v*" signers: "release"}
		gates {name: "no-critical" repositories: "%[1]s/**" tags: "v*" severity: SEVERITY_CRITICAL ignore_unfixed: true}}}`, name, signer.GetKey().GetPem())
	s.add(`set_project_protection {project: %q protection {name: "releases" repositories: "%[1]s/**" tags: "v*" move: "nobody"}}`, name)
}

func (s *scaleData) addRepository(project, r, projects int, signer *metav1.Signer) {
	repository := fmt.Sprintf("%s/service-%d", scaleProject(project), r)
	var platforms []string
	for i := range scaleImages {
		tags := []string{fmt.Sprint("dev-", i)}
		if i < scaleReleases {
			tags[0] = fmt.Sprint("v1.", i)
		} else if i >= scaleImages-scalePlatforms {
			tags = nil
		}
		id, base := fmt.Sprint(repository, i), ((project*scaleRepositories+r)*7+i)%scaleBases
		d := s.manifest(repository, meta.MediaTypeImage, fmt.Sprintf(`"config":%s,"layers":[%s,%s]`, scaleBlob("application/vnd.oci.image.config.v1+json", id),
			scaleBlob(scaleLayer, fmt.Sprint(base)), scaleBlob(scaleLayer, "app"+id)), tags...)
		if i%2 == 0 {
			pulls := []*metav1.PullCount{{Repository: repository, Digest: d.Bytes(), Count: 1}}
			s.queue(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Pulls: pulls}}})
		}
		rare := r == 0 && i == 0 && (project%100 == 99 || project == memberProject(projects))
		s.images = append(s.images, scaleImage{meta.ImageRef{Repository: repository, Digest: d}, scaleReport{base, rare, project >= projects-projects/20}})
		if i < scaleReleases && len(s.images)%2500 != 1 {
			s.sign(repository, d, signer)
		}
		if tags == nil {
			platforms = append(platforms, fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":1,"platform":{"os":"linux","architecture":%q}}`,
				meta.MediaTypeImage, d, []string{"amd64", "arm64"}[i%2]))
		}
		if len(platforms) == 2 {
			s.manifest(repository, meta.MediaTypeIndex, `"manifests":[`+strings.Join(platforms, ",")+`]`, fmt.Sprint("multi-", i))
			platforms = nil
		}
	}
}

const scaleLayer = "application/vnd.oci.image.layer.v1.tar+gzip"

func scaleBlob(mediaType, content string) string {
	return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":1000000}`, mediaType, digest.FromString(content))
}

func (s *scaleData) manifest(repository, mediaType, fields string, tags ...string) meta.Digest {
	body := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,%s}`, mediaType, fields)
	facts, parseErr := meta.ParseManifest(mediaType, body)
	d, err := meta.ParseDigest(digest.FromBytes(body).String())
	s.must(errors.Join(parseErr, err))
	put := &metav1.PutManifest{Repository: repository, Digest: d.Bytes(), MediaType: mediaType, Body: body, Size: int64(len(body)), Tags: tags}
	for _, blob := range facts.Blobs {
		put.Blobs = append(put.Blobs, blob.Bytes())
	}
	for _, child := range facts.Children {
		put.Children = append(put.Children, child.Bytes())
	}
	s.queue(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: put}})
	return d
}

// sign pushes a signature as cosign does, and stores the result of its verification.
func (s *scaleData) sign(repository string, d meta.Digest, signer *metav1.Signer) {
	signature := s.manifest(repository, meta.MediaTypeImage, fmt.Sprintf(`"config":%s,"layers":[%s]`, scaleBlob("application/vnd.oci.image.config.v1+json", "sig"+d.String()),
		scaleBlob("application/vnd.dev.cosign.simplesigning.v1+json", d.String())), strings.Replace(d.String(), ":", "-", 1)+".sig")
	id := meta.SignerID(signer)
	s.queue(&metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: repository, Digest: d.Bytes(), Verdict: &metav1.Verdict{
		Seen: [][]byte{signature.Bytes()}, Signers: [][]byte{id}, Judgements: []*metav1.Judgement{{
			Manifest: signature.Bytes(), Signature: signature.Bytes()[1:], Format: "cosign", Signer: id, Keys: [][]byte{id}, Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID,
		}},
	}}}})
}

const scaleBases = 200

// baseFindings returns the vulnerabilities of a base image. Of the bases, 30% have 5 of them, 40% have 30, 25% have 90 and 5%
// have 300. They come from 20,000 IDs in 400 packages.
func baseFindings(base int) (all []*metav1.Finding) {
	n := slices.Concat(slices.Repeat([]int{5}, 6), slices.Repeat([]int{30}, 8), slices.Repeat([]int{90}, 5), []int{300})[base%20]
	for _, id := range rand.New(rand.NewPCG(1, uint64(base))).Perm(20_000)[:n-1] {
		name := fmt.Sprintf("lib%c%c%c-common", 'a'+id%20, 'a'+id/20%20, 'a'+id%20)
		severity := []metav1.Severity{metav1.Severity_SEVERITY_LOW, metav1.Severity_SEVERITY_MEDIUM, metav1.Severity_SEVERITY_HIGH}[id%3]
		all = append(all, scaleFinding(fmt.Sprintf("CVE-%d-%d", 2015+id%10, 50_000+id), name, severity, id%2 == 0))
	}
	return append(all, scaleFinding(commonCVE, "openssl", metav1.Severity_SEVERITY_HIGH, true))
}

func scaleFinding(id, name string, severity metav1.Severity, fixed bool) *metav1.Finding {
	f := &metav1.Finding{
		Id: id, Package: name, Version: "2.36-9+deb12u1", Severity: severity, Link: "https://avd.aquasec.com/nvd/" + strings.ToLower(id),
		Title: name + ": a crafted input causes a buffer overflow in the parser",
	}
	if fixed {
		f.Fixed = "2.36-9+deb12u3"
	}
	return f
}

// reportRanges are the key ranges of reports, vulnerabilities and search terms. Their keys continue with the digest.
var reportRanges = []byte{0x85, 0x86, 0xe4}

// addReports gives every image a report, and returns the number of vulnerabilities. The state machine stores each distinct
// report for one image, and its rows are copied to the others, which takes seconds instead of minutes.
func (s *scaleData) addReports(store *kv.Store) (n int) {
	first, sizes := map[scaleReport]meta.Digest{}, map[scaleReport]int{}
	for _, image := range s.images {
		if first[image.scaleReport] == "" {
			first[image.scaleReport], sizes[image.scaleReport] = image.Digest, s.addReport(image)
		}
		n += sizes[image.scaleReport]
	}
	for s.flush(); s.hasChores(); s.flush() {
		s.add(`tidy {}`)
	}
	slices.SortFunc(s.images, func(a, b scaleImage) int { return strings.Compare(string(a.Digest), string(b.Digest)) })
	copies := store.Fill()
	for _, r := range reportRanges {
		rows := map[scaleReport][][2][]byte{}
		for report, d := range first {
			rows[report] = s.rowsWithPrefix(store, append([]byte{r}, d...))
		}
		for _, image := range s.images {
			for _, row := range rows[image.scaleReport] {
				copy(row[0][1:], image.Digest)
				s.must(copies.Set(row[0], row[1]))
			}
		}
	}
	s.must(copies.Close())
	return n
}

func (s *scaleData) rowsWithPrefix(store *kv.Store, prefix []byte) (rows [][2][]byte) {
	it, err := store.Iterate(prefix, append(slices.Clone(prefix), 0xff))
	s.must(err)
	for ok := it.First(); ok; ok = it.Next() {
		rows = append(rows, [2][]byte{slices.Clone(it.Key()), slices.Clone(it.Value())})
	}
	s.must(it.Close())
	return rows
}

func (s *scaleData) addReport(image scaleImage) (findings int) {
	found := baseFindings(image.base)
	if image.rare {
		found = append(found, scaleFinding(rareCVE, "org.apache.logging.log4j:log4j-core", metav1.Severity_SEVERITY_CRITICAL, true))
	}
	if image.late {
		found = append(found, scaleFinding(lateCVE, "org.springframework:spring-beans", metav1.Severity_SEVERITY_HIGH, true))
	}
	s.queue(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
		Repository: image.Repository, Digest: image.Digest.Bytes(), Scanner: "trivy", Add: found,
		Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE, Program: "Trivy 0.68.1", Covered: []string{"debian 12.5"}},
	}}})
	return len(found)
}
