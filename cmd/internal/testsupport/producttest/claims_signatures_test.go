package producttest

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

const pushedCanBeSigned model.Invariant = "an image that can be pushed can be signed"

// cosignLayer is one signature in the manifest of a cosign tag.
type cosignLayer struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Annotations map[string]string `json:"annotations"`
}

// signatureLabel is the annotation that names a signature in failure messages.
const signatureLabel = "test.name"

func cosignTag(image string) string { return strings.Replace(digestOf(image), ":", "-", 1) + ".sig" }

// publish pushes Image by digest, signs it if Name is a key, and then sets Tag, if any.
func (c claimCall) publish(ctx context.Context) error {
	byDigest := c.as(c.User, c.Site, c.Repo)
	byDigest.Tag = ""
	for _, image := range slices.Concat(model.Images[c.Image].Children, []string{c.Image}) {
		byDigest.Image = image
		if _, err := push(ctx, byDigest.call); err != nil {
			return err
		}
	}
	if c.Name != "" {
		err := c.appendSignature(ctx)
		// Pushing an existing image writes nothing, so it passes a quota or a freeze that a new signature does not.
		if c.trashLimits[path.Dir(c.Repo)] == 0 && len(c.list(ctx, "list-freezes")) == 0 {
			c.check(pushedCanBeSigned, err == nil, "%v", err)
		}
	}
	if c.Tag == "" {
		return nil
	}
	_, err := push(ctx, c.call)
	if err != nil { // The image has arrived, and is scanned.
		awaitJobs()
	}
	c.checkForeignRules(err)
	return err
}

// cosign signs an existing image. A push rule may copy the signature at once.
func (c claimCall) cosign(ctx context.Context) error {
	if _, err := c.readManifest(ctx, http.MethodHead, digestOf(c.Image)); err != nil {
		return err
	}
	if !c.rules["push"].GetEvents() {
		return c.appendSignature(ctx)
	}
	return c.checkNothingLost(ctx, 1, c.appendSignature)
}

func (c claimCall) cosignLayers(ctx context.Context, image string) []cosignLayer {
	var manifest struct{ Layers []cosignLayer }
	res, err := c.readManifest(ctx, http.MethodGet, cosignTag(image))
	if err == nil {
		err = json.Unmarshal(res.Body, &manifest)
	}
	c.checkRead(err)
	return manifest.Layers
}

// appendSignature adds a signature by the key Name to the cosign tag of Image, as cosign 2 does. N makes the signature unique.
func (c claimCall) appendSignature(ctx context.Context) error {
	const payloadFormat = `{"critical":{"image":{"docker-manifest-digest":%q},"type":"cosign container image signature"},"optional":{"n":%d}}`
	const manifestFormat = `{"schemaVersion":2,"mediaType":%q,
		"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":%d},"layers":%s}`
	payload := fmt.Appendf(nil, payloadFormat, digestOf(c.Image), c.N)
	layers := append(c.cosignLayers(ctx, c.Image), cosignLayer{
		MediaType: "application/vnd.dev.cosign.simplesigning.v1+json", Digest: blobDigest(payload), Size: len(payload),
		Annotations: map[string]string{
			"dev.cosignproject.cosign/signature": base64.StdEncoding.EncodeToString(ed25519.Sign(signingKey(c.Name), payload)),
			signatureLabel:                       fmt.Sprintf("%s/%d", c.Name, c.N),
		},
	})
	var digests []string
	for _, layer := range layers {
		digests = append(digests, strconv.Quote(layer.Digest))
	}
	config := fmt.Appendf(nil, `{"architecture":"","os":"","rootfs":{"type":"layers","diff_ids":[%s]}}`, strings.Join(digests, ","))
	for _, blob := range [][]byte{payload, config} {
		if err := c.upload(ctx, blob); err != nil {
			return err
		}
	}
	list, err := json.Marshal(layers)
	if err != nil {
		return err
	}
	body := fmt.Appendf(nil, manifestFormat, manifestType, blobDigest(config), len(config), list)
	_, err = c.request(ctx, http.MethodPut, "/manifests/"+cosignTag(c.Image), http.Header{"Content-Type": {manifestType}}, body)
	return err
}

// signatures returns the names of an image's signatures, from its cosign tag and its referrers.
func (c claimCall) signatures(ctx context.Context, image string) []string {
	subject := c.as(model.Operator, c.Site, c.Repo)
	subject.Image = image
	names, err := c.executors["referrers"](ctx, subject.call)
	c.checkRead(err)
	for _, layer := range subject.cosignLayers(ctx, image) {
		names = append(names, layer.Annotations[signatureLabel])
	}
	return names
}
