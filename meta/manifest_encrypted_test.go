package meta

import "testing"

func TestCleanReportOfAnEncryptedImageDoesNotCount(t *testing.T) {
	const config = "application/vnd.oci.image.config.v1+json"
	c := newAdmissionFixture(t, failClosed)
	d := c.scan(c.stored(c.imageOf(config, tarLayer+"+encrypted", "secret", ""))) // as an earlier release could
	for _, each := range []Digest{d, c.indexOf(d)} {
		c.expect(c.move(each), "denied", ReasonEncrypted)
		c.pulls("prod", each, "denied")
	}
	if s, err := c.view().Summary(app, d, c.wall); err != nil || s.Scanned != 0 || s.Unscannable != 1 {
		t.Errorf("got %+v, %v, expected one unscannable platform", s, err)
	}
	c.must(c.move(c.scan(c.stored(c.imageOf(config, tarLayer, "plain", `,"annotations":{"a":"+encrypted"}`)))))

	if !hasEncryptedLayer([]byte(`{"layers":[{"mediaType":"tar\u002B\u0065ncrypted"}]}`)) {
		t.Error("JSON escapes hide an encrypted layer")
	}
}
