package proxy_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const notation = "application/vnd.cncf.notary.signature"

func (w *testCluster) packed(d ocispec.Descriptor) meta.Digest {
	digest, err := meta.ParseDigest(d.Digest.String())
	w.must(err)
	return digest
}

// fetchOnly caches a tag of hub/app without a pull, so that nothing else is fetched.
func (n *node) fetchOnly(tag string) {
	var from *meta.Proxied
	n.w.view(func(v *meta.View) { from, _ = v.Proxies().Of("hub/app") })
	_, _, err := n.proxy.Tag(n.w.Context(), from, tag, nil)
	n.w.must(err)
}

func (w *testCluster) setVerdictPolicy(p *metav1.VerdictPolicy) {
	w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: p}}}))
}

// requireSignatures denies pulls of unsigned images. In place of cluster/examine, which this package may not import, it accepts
// every signature whose verification is requested.
func (w *testCluster) requireSignatures(tags ...string) {
	signer := &metav1.Signer{Name: "vendor", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}
	w.setVerdictPolicy(&metav1.VerdictPolicy{
		Signers: []*metav1.Signer{signer},
		Requirements: []*metav1.Requirement{
			{Name: "signed", Repositories: []string{"hub/**"}, Tags: tags, Signers: []string{"vendor"}, RefusePulls: true},
		},
	})
	verify := func(c *metav1.Command) error {
		for _, wanted := range c.GetWantExaminations().GetWanted() {
			verdict := &metav1.Verdict{Signers: [][]byte{meta.SignerID(signer)}}
			w.view(func(v *meta.View) {
				all, _ := v.Signatures(wanted.GetRepository(), meta.Digest(wanted.GetDigest()))
				for _, d := range all {
					verdict.Seen = append(verdict.Seen, d.Bytes())
					verdict.Judgements = append(verdict.Judgements, &metav1.Judgement{
						Manifest: d.Bytes(), Signer: meta.SignerID(signer), Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID,
					})
				}
			})
			time.AfterFunc(time.Second, func() {
				put := &metav1.PutVerdict{Repository: wanted.GetRepository(), Digest: wanted.GetDigest(), Verdict: verdict}
				w.equal("verification", w.propose(&metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: put}}), nil)
			})
		}
		return nil
	}
	w.reject.Store(&verify)
}

func (w *testCluster) signWithCosign(image ocispec.Descriptor) {
	w.up.AddImage("app", "sha256-"+image.Digest.Encoded()+".sig", []byte("signature"))
}

func TestTheFirstPullOfASignedImageSucceeds(t *testing.T) {
	referrer := func(w *testCluster, image ocispec.Descriptor) {
		w.up.AddReferrer("app", image, notation, []byte("signature"))
	}
	for name, c := range map[string]struct {
		upstream remotetest.Options
		sign     func(*testCluster, ocispec.Descriptor)
	}{
		"cosign's tag":               {sign: (*testCluster).signWithCosign},
		"a referrer":                 {sign: referrer},
		"the referrers fallback tag": {upstream: remotetest.Options{NoReferrers: true}, sign: referrer},
		"cosign's tag while the referrers API fails": {sign: func(w *testCluster, image ocispec.Descriptor) {
			w.signWithCosign(image)
			w.up.Fail("", "/referrers/", 0, remotetest.Status(http.StatusNotImplemented))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *testCluster) {
				w.requireSignatures()
				platform := w.up.AddImage("app", "", []byte("layer"))
				c.sign(w, w.up.AddIndex("app", "v1", platform.Descriptor).Descriptor)
				w.nodes[0].get(v1)
				w.nodes[1].pull(platform.Digest.String(), platform)
			}, func(w *testCluster) { w.up = remotetest.New(c.upstream) })
		})
	}
}

func TestAnUnsignedImageIsDeniedUntilTheUpstreamSignsIt(t *testing.T) {
	run(t, func(w *testCluster) {
		w.requireSignatures()
		image, n := w.up.AddImage("app", "v1", []byte("layer")), w.nodes[0]
		sbom := w.up.AddReferrer("app", image.Descriptor, "application/spdx+json", []byte("sbom"))
		n.want(http.StatusForbidden, http.MethodGet, v1)
		requests := len(w.up.Requests())
		n.want(http.StatusForbidden, http.MethodGet, v1)
		w.equal("requests for the second pull", len(w.up.Requests())-requests, 0)
		w.equal("the SBOM was fetched", w.has(sbom.Descriptor), false)

		w.signWithCosign(image.Descriptor)
		time.Sleep(fresh)
		restore := w.up.Fail("", "", 0, remotetest.Down())
		n.want(http.StatusServiceUnavailable, http.MethodGet, manifestPath(image.Descriptor))
		restore()
		time.Sleep(time.Minute)
		n.get(v1)
	})
}

func TestLayersThatNoClientRequestedAreFetchedOnce(t *testing.T) {
	run(t, func(w *testCluster) {
		n := w.nodes[0]
		base, image := w.up.AddImage("base", "v1", randomLayer(1)), w.up.AddImage("app", "v1", randomLayer(1), randomLayer(2))
		n.get("hub/base/manifests/v1")
		n.layer("hub/base", base.Layers[0])
		n.get(v1)
		w.must(n.proxy.FetchLayers(w.Context(), "hub/app", w.packed(image.Descriptor)))
		for _, d := range append(image.Layers, image.Config) {
			w.view(func(v *meta.View) {
				_, err := v.Blob("hub/app", w.packed(d))
				w.equal("lookup of a layer", err, nil)
			})
			w.equal("downloads", w.up.Count(http.MethodGet, d.Digest.String()), 1)
		}
		requests := len(w.up.Requests())
		w.must(n.proxy.FetchLayers(w.Context(), "team/app", w.packed(image.Descriptor)))
		w.equal("requests for a repository without a proxy", len(w.up.Requests())-requests, 0)
	})
}

func TestFetchingLayersRespectsTheQuotaAndTheAllowList(t *testing.T) {
	run(t, func(w *testCluster) {
		image, n := w.up.AddImage("app", "v1", randomLayer(1)), w.nodes[0]
		n.get(v1)
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: "hub", Quota: &metav1.Quota{Bytes: 1000}}}}))
		w.equal("beyond the quota", meta.KindOf(n.proxy.FetchLayers(w.Context(), "hub/app", w.packed(image.Descriptor))), metav1.Kind_KIND_QUOTA)
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Allow = []string{"other"} }))
		w.equal("not allowed", meta.KindOf(n.proxy.FetchLayers(w.Context(), "hub/app", w.packed(image.Descriptor))), metav1.Kind_KIND_DENIED)
	})
}

func TestPlatformsAreFetchedForAVulnerabilityPolicy(t *testing.T) {
	for name, c := range map[string]struct {
		covers    string
		pullLimit int
		want      int
	}{
		"with a policy":                {covers: "hub/**", want: 4},
		"without a policy":             {covers: "team/**"},
		"up to half of the pull limit": {covers: "hub/**", pullLimit: 6, want: 3},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *testCluster) {
				w.setVerdictPolicy(&metav1.VerdictPolicy{Gates: []*metav1.Gate{{Name: "g", Repositories: []string{c.covers}, Severity: metav1.Severity_SEVERITY_HIGH}}})
				w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "s"}}}}}))
				var platforms []ocispec.Descriptor
				for i, os := range []string{"unknown", "windows", "linux", "linux", "linux", "linux"} {
					platforms = append(platforms, w.up.AddImage("app", "", []byte{byte(i)}).Descriptor)
					platforms[i].Platform = &ocispec.Platform{OS: os}
				}
				w.up.AddIndex("app", "v1", platforms...)
				w.nodes[0].get(v1)
				synctest.Wait()
				for i, platform := range platforms {
					w.equal("fetched "+platform.Platform.OS, w.has(platform), i >= 2 && i < 2+c.want)
				}
			}, func(w *testCluster) { w.up = remotetest.New(remotetest.Options{PullLimit: c.pullLimit}) })
		})
	}
}

func TestAttestationsAreFetchedWithoutSignatures(t *testing.T) {
	run(t, func(w *testCluster) {
		image, n := w.up.AddImage("app", "v1"), w.nodes[0]
		vex := w.up.AddReferrer("app", image.Descriptor, "application/vnd.openvex+json", []byte("vex"))
		signature := w.up.AddReferrer("app", image.Descriptor, notation, []byte("signature"))
		tagged := w.up.AddImage("app", "sha256-"+image.Digest.Encoded()+".att", []byte("attestation"))
		n.fetchOnly("v1")
		w.must(n.proxy.FetchAttestations(w.Context(), "hub/app", w.packed(image.Descriptor)))
		w.equal("fetched", []bool{w.has(vex.Descriptor), w.has(tagged.Descriptor), w.has(signature.Descriptor)}, []bool{true, true, false})
	})
}
